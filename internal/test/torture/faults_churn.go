package torture

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/connectraft/connect/internal/test/harness"
)

// churn adds a node to the members and then removes one of the others. While the commands run, nodes are
// killed one at a time; a command that fails because of that is repeated.
func (r *run) churn(ctx context.Context) (string, error) {
	joining := r.spare()
	if err := r.startJoiningNode(joining); err != nil {
		return "", err
	}
	added, err := r.runWithKills(ctx, "member", "add", joining.Admin)
	if err == nil {
		err = r.awaitVoterStatus(ctx, joining, true)
	}
	if err != nil {
		return "", r.stuck(ctx, fmt.Sprintf("adding node %d failed", joining.id()), err)
	}
	leaving := r.cluster.Nodes[r.random.IntN(len(r.cluster.Nodes)-1)]
	if leader, _ := r.cluster.leader(ctx); leader != nil && leader != joining && r.random.IntN(2) == 0 {
		leaving = leader
	}
	removed, err := r.runWithKills(ctx, "member", "remove", fmt.Sprint(leaving.id()))
	if err == nil {
		err = r.awaitRemoval(ctx, leaving)
	}
	if err != nil {
		return "", r.stuck(ctx, fmt.Sprintf("removing node %d failed", leaving.id()), err)
	}
	if added+removed == 0 {
		return "", notHappened("no kill happened during the changes")
	}
	return fmt.Sprintf("added node %d and removed node %d, with %d and %d kills", joining.id(), leaving.id(),
		added, removed), nil
}

// stuck records a liveness violation, unless the run was canceled.
func (r *run) stuck(ctx context.Context, what string, err error) error {
	if ctx.Err() == nil {
		r.findings.violation("%s: %v", what, err)
	}
	return notHappened("%s: %v", what, err)
}

// spare returns the free slot.
func (r *run) spare() *process {
	i := slices.IndexFunc(r.cluster.slots, func(p *process) bool {
		return !slices.Contains(r.cluster.Nodes, p)
	})
	return r.cluster.slots[i]
}

// killsMax bounds the kills during one change.
const killsMax = 3

// runWithKills repeats a command until it succeeds, and kills nodes while it runs. It returns how many
// kills hit a running command.
func (r *run) runWithKills(ctx context.Context, args ...string) (hits int, _ error) {
	deadline := time.Now().Add(2 * commandMax)
	for {
		c, err := r.cli.Start(ctx, r.cluster.cliArgs(args...), 0)
		if err != nil {
			return hits, err
		}
		for hits < killsMax && c.Running() {
			n, err := r.killDuringChange(ctx, c.Running)
			hits += n
			if err != nil {
				c.Wait()
				return hits, err
			}
		}
		err = c.Err()
		if err == nil || time.Now().After(deadline) || ctx.Err() != nil {
			return hits, errors.Join(err, ctx.Err())
		}
		Sleep(ctx, 100*time.Millisecond)
	}
}

// killDuringChange waits briefly. If a change is still in progress, it kills and restarts a node, half of the time the leader.
func (r *run) killDuringChange(ctx context.Context, inProgress func() bool) (hits int, _ error) {
	p := r.some(1)[0]
	if leader, _ := r.cluster.leader(ctx); leader != nil && r.random.IntN(2) == 0 {
		p = leader
	}
	Sleep(ctx, r.between(time.Millisecond, 300*time.Millisecond))
	if !inProgress() {
		return 0, nil
	}
	r.kills = append(r.kills, r.clock.now())
	kill(p)
	if inProgress() {
		hits = 1
	}
	Sleep(ctx, r.between(10*time.Millisecond, 2*electionTimeout))
	if err := p.start(); err != nil {
		return hits, err
	}
	Sleep(ctx, r.between(10*time.Millisecond, 2*electionTimeout))
	return hits, nil
}

// awaitVoterStatus waits until a node has the expected voter status.
func (r *run) awaitVoterStatus(ctx context.Context, p *process, want bool) error {
	return harness.Poll(ctx, unavailableMax, func() error {
		m, err := r.members(ctx)
		if err != nil {
			return err
		}
		if _, isVoter := m.Find(p.id()); isVoter != want {
			return fmt.Errorf("voter: %v, want %v", isVoter, want)
		}
		return nil
	})
}

// awaitRemoval waits until a removed node reports its removal, and stops it. That frees its slot.
func (r *run) awaitRemoval(ctx context.Context, p *process) error {
	r.cluster.Remove(p)
	if err := r.awaitVoterStatus(ctx, p, false); err != nil {
		return err
	}
	err := harness.Poll(ctx, unavailableMax, func() error {
		body, err := p.admin.Get(ctx, "/readyz")
		if err == nil {
			return fmt.Errorf("the removed node is ready: %s", body)
		}
		if !strings.Contains(err.Error(), "removed") {
			return fmt.Errorf("the node does not report its removal: %w", err)
		}
		return checkRejectsReads(p)
	})
	if err != nil {
		return err
	}
	r.terminate(p)
	return os.RemoveAll(p.Dir)
}

// checkRejectsReads returns an error if a node serves a read.
func checkRejectsReads(p *process) error {
	r, err := p.do(100*time.Millisecond, string(get), "nobody")
	if err == nil && r.failed == "" {
		return fmt.Errorf("the removed node served a read: %+v", r)
	}
	return nil
}

// startJoiningNode starts a joining node with a new id and an empty directory.
func (r *run) startJoiningNode(p *process) error {
	if err := os.RemoveAll(p.Dir); err != nil {
		return err
	}
	r.cluster.add(p)
	if err := r.cluster.configure(p, true); err != nil {
		return err
	}
	return p.start()
}
