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
	joins := r.spare()
	if err := r.newcomer(joins); err != nil {
		return "", err
	}
	added, err := r.amidKills(ctx, "member", "add", joins.Admin)
	if err == nil {
		err = r.votes(ctx, joins, true)
	}
	if err != nil {
		return "", r.stuck(ctx, fmt.Sprintf("node %d is not added", joins.id()), err)
	}
	leaves := r.cluster.Nodes[r.random.IntN(len(r.cluster.Nodes)-1)]
	if leader, _ := r.cluster.leader(ctx); leader != nil && leader != joins && r.random.IntN(2) == 0 {
		leaves = leader
	}
	removed, err := r.amidKills(ctx, "member", "remove", fmt.Sprint(leaves.id()))
	if err == nil {
		err = r.dismiss(ctx, leaves)
	}
	if err != nil {
		return "", r.stuck(ctx, fmt.Sprintf("node %d is not removed", leaves.id()), err)
	}
	if added+removed == 0 {
		return "", notHappened("no kill met the changes")
	}
	return fmt.Sprintf("node %d came, node %d went, %d and %d kills meanwhile", joins.id(), leaves.id(),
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

// amidKills repeats a command until it succeeds, and kills nodes while it runs. It returns how many
// kills hit a running command.
func (r *run) amidKills(ctx context.Context, args ...string) (met int, _ error) {
	deadline := time.Now().Add(2 * commandMax)
	for {
		c, err := r.cli.Start(ctx, r.cluster.cliArgs(args...), 0)
		if err != nil {
			return met, err
		}
		for met < killsMax && c.Running() {
			n, err := r.killAmid(ctx, c.Running)
			met += n
			if err != nil {
				c.Wait()
				return met, err
			}
		}
		err = c.Err()
		if err == nil || time.Now().After(deadline) || ctx.Err() != nil {
			return met, errors.Join(err, ctx.Err())
		}
		Sleep(ctx, 100*time.Millisecond)
	}
}

// killAmid waits a moment and kills a node, the leader half of the time, if a change is still
// under way, and starts it again.
func (r *run) killAmid(ctx context.Context, goesOn func() bool) (met int, _ error) {
	p := r.some(1)[0]
	if leader, _ := r.cluster.leader(ctx); leader != nil && r.random.IntN(2) == 0 {
		p = leader
	}
	Sleep(ctx, r.between(time.Millisecond, 300*time.Millisecond))
	if !goesOn() {
		return 0, nil
	}
	r.kills = append(r.kills, r.clock.now())
	kill(p)
	if goesOn() {
		met = 1
	}
	Sleep(ctx, r.between(10*time.Millisecond, 2*electionTimeout))
	if err := p.start(); err != nil {
		return met, err
	}
	Sleep(ctx, r.between(10*time.Millisecond, 2*electionTimeout))
	return met, nil
}

// votes requires that a node is among the voters, or is not.
func (r *run) votes(ctx context.Context, p *process, want bool) error {
	return harness.Poll(ctx, unavailableMax, func() error {
		m, err := r.members(ctx)
		if err != nil {
			return err
		}
		if _, votes := m.Find(p.id()); votes != want {
			return fmt.Errorf("voter: %v, want %v", votes, want)
		}
		return nil
	})
}

// dismiss waits until a removed node reports its removal, and ends it. That frees its slot.
func (r *run) dismiss(ctx context.Context, p *process) error {
	r.cluster.Remove(p)
	if err := r.votes(ctx, p, false); err != nil {
		return err
	}
	err := harness.Poll(ctx, unavailableMax, func() error {
		body, err := p.admin.Get(ctx, "/readyz")
		if err == nil {
			return fmt.Errorf("it is ready: %s", body)
		}
		if !strings.Contains(err.Error(), "removed") {
			return fmt.Errorf("it does not say that it was removed: %w", err)
		}
		return servesNobody(p)
	})
	if err != nil {
		return err
	}
	r.terminate(p)
	return os.RemoveAll(p.Dir)
}

// servesNobody returns an error when a node answers a read.
func servesNobody(p *process) error {
	r, err := p.do(100*time.Millisecond, string(get), "nobody")
	if err == nil && r.failed == "" {
		return fmt.Errorf("it answers a read: %+v", r)
	}
	return nil
}

// newcomer starts a joining node with a new id and an empty directory.
func (r *run) newcomer(p *process) error {
	if err := os.RemoveAll(p.Dir); err != nil {
		return err
	}
	r.cluster.add(p)
	if err := r.cluster.configure(p, true); err != nil {
		return err
	}
	return p.start()
}
