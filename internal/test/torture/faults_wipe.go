package torture

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/test/harness"
)

// wipeOne kills a member, deletes its data and restarts it with the same configuration. It has to become
// a voter again automatically. Half of the time nodes are killed meanwhile.
func (r *run) wipeOne(ctx context.Context) (string, error) {
	p := r.some(1)[0]
	if err := harness.Poll(ctx, 10*time.Second, func() error { return r.registered(ctx) }); err != nil {
		return "", notHappened("%v", err)
	}
	if err := mark(p); err != nil {
		return "", notHappened("%v", err)
	}
	kill(p)
	if err := os.RemoveAll(p.Dir); err != nil {
		return "", err
	}
	old := r.directories[p.id()]
	delete(r.directories, p.id())
	if err := p.start(); err != nil {
		return "", err
	}
	start := time.Now()
	kills, err := r.killUntilReady(ctx, p, r.random.IntN(2)*killsMax)
	if err != nil {
		return "", err
	}
	if err := r.awaitRejoin(ctx, p, old); err != nil {
		return "", r.stuck(ctx, fmt.Sprintf("node %d with a wiped disk", p.id()), err)
	}
	return fmt.Sprintf("node %d, a voter again after %v and %d kills", p.id(), round(time.Since(start)), kills), nil
}

// killUntilReady kills and restarts nodes until it has made maxKills kills or the wiped node is ready.
func (r *run) killUntilReady(ctx context.Context, wiped *process, maxKills int) (kills int, _ error) {
	inProgress := func() bool { return ctx.Err() == nil && wiped.admin.Ready(ctx) != nil }
	if maxKills > 0 {
		Sleep(ctx, r.between(electionTimeout, 4*electionTimeout)) // nothing changes before replace_after expires
	}
	for kills < maxKills && inProgress() {
		hits, err := r.killDuringChange(ctx, inProgress)
		if kills += hits; err != nil {
			return kills, err
		}
	}
	return kills, nil
}

// members returns the membership of group 1 as reported by the leader.
func (r *run) members(ctx context.Context) (m admin.Membership, _ error) {
	leader, _ := r.cluster.leader(ctx)
	if leader == nil {
		return m, errors.New("no leader")
	}
	return leader.members(ctx)
}

// members returns the membership of group 1 as reported by this node.
func (p *process) members(ctx context.Context) (m admin.Membership, _ error) {
	err := p.admin.GetJSON(ctx, "/v1/members?group=1", &m)
	return m, err
}

// registered returns nil once the incarnations of all nodes are registered, which is required to detect a wipe. A node's
// registered incarnation must not change unless the node was wiped.
func (r *run) registered(ctx context.Context) error {
	m, err := r.members(ctx)
	if err != nil {
		return err
	}
	for _, p := range r.cluster.Nodes {
		found, _ := m.Find(p.id())
		if found == nil {
			return fmt.Errorf("node %d is not a member", p.id())
		}
		known := r.directories[p.id()]
		if known != 0 && found.Incarnation != known {
			r.findings.violation("the incarnation of node %d changed from %x to %x", p.id(), known,
				found.Incarnation)
		}
		if r.directories[p.id()] = found.Incarnation; found.Incarnation == 0 {
			return fmt.Errorf("the directory of node %d is not registered", p.id())
		}
	}
	return nil
}

// awaitRejoin waits until a wiped node is ready. By then it must be a voter with its new directory. It must
// never serve a read from its empty state.
func (r *run) awaitRejoin(ctx context.Context, p *process, old uint64) error {
	var wrong error
	err := harness.Poll(ctx, unavailableMax, func() error {
		if wrong = checkNoEmptyRead(p); wrong != nil {
			return nil
		}
		return p.admin.Ready(ctx)
	})
	if err = errors.Join(wrong, err); err != nil {
		return err
	}
	var own admin.Membership
	err = harness.Poll(ctx, unavailableMax, func() (err error) {
		own, err = p.members(ctx)
		return err
	})
	if err != nil {
		return err
	}
	if found, isVoter := own.Find(p.id()); !isVoter || found.Incarnation == old {
		return fmt.Errorf("the node is ready, but its new replica is not a voter: %+v", own)
	}
	// The next fault assumes that the change has finished.
	return harness.Poll(ctx, unavailableMax, func() error {
		m, err := r.members(ctx)
		if err == nil && (m.Joint || len(m.NewDisks) > 0 || m.Version < own.Version) {
			err = fmt.Errorf("the leader's members are %+v", m)
		}
		return err
	})
}

// markKey is written before each wipe, so a read that misses it was served from an empty state.
const markKey = "before the wipe"

// mark writes markKey through a node that is about to lose its disk.
func mark(p *process) error {
	r, err := p.do(5*time.Second, string(set), markKey, "there")
	if err == nil && r.text != "OK" {
		err = fmt.Errorf("unexpected reply to a write: %+v", r)
	}
	return err
}

// checkNoEmptyRead returns an error if a node serves a read from a state without markKey. The node may
// proxy its clients to a member.
func checkNoEmptyRead(p *process) error {
	r, err := p.do(100*time.Millisecond, string(get), markKey)
	if err == nil && r.failed == "" && r.text != "there" {
		return fmt.Errorf("the node served a read from an empty state: %+v", r)
	}
	return nil
}
