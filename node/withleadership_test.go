package node_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/statemachine"
)

func wantNotLeader(t *testing.T, call string, err error) {
	t.Helper()
	if _, ok := errors.AsType[*node.NotLeaderError](err); !ok {
		t.Errorf("%s: got %v, want a NotLeaderError", call, err)
	}
}

// wantStopped checks that a change has stopped with a NotLeaderError.
func wantStopped(t *testing.T, err error, begun bool) {
	t.Helper()
	wantNotLeader(t, "ChangeMembership", err)
	if e, ok := errors.AsType[*node.ChangeError](err); !ok || e.Begun != begun || strings.Contains(e.Error(), "not changed") == begun {
		t.Errorf("got %#v, want a ChangeError with Begun = %t", err, begun)
	}
}

// wantRejected checks that all writes and a membership change fail with ctx, without waiting.
func wantRejected(t *testing.T, ctx context.Context, n *node.Node, session *node.Session) {
	t.Helper()
	g, start := n.Group(1), time.Now()
	for name, call := range map[string]func() error{
		"Propose":         func() error { return errorOf(g.Propose(ctx, number(1))) },
		"Session.Propose": func() error { return errorOf(session.Propose(ctx, number(1))) },
		"Session.Go":      func() error { return errorOf(session.Go(ctx, number(1)).Wait(ctx)) },
		"OpenSession":     func() error { return errorOf(g.OpenSession(ctx)) },
		"CreateGroup":     func() error { return n.CreateGroup(ctx, 2) },
		"ChangeMembership": func() error {
			return errorOf(g.ChangeMembership(ctx, node.Change{Add: []node.Member{{ID: 9, Address: network.Address()}}}, nil))
		},
	} {
		err := call()
		wantNotLeader(t, name, err)
		if node.OutcomeOf(err) != node.NotApplied {
			t.Errorf("%s: the outcome of %v is not NotApplied", name, err)
		}
	}
	if waited := time.Since(start); waited != 0 {
		t.Errorf("the calls waited for %v", waited)
	}
}

func errorOf[T any](_ T, err error) error { return err }

func withSums(o *node.Options) {
	o.Machines = func(uint64) (statemachine.Machine, error) { return new(sum), nil }
}

// reelect makes the leader lose its leadership and regain it in a later term.
func (c *testCluster) reelect(leader uint64) {
	c.t.Helper()
	c.lead(leader%3 + 1)
	c.lead(leader)
	c.add(leader, 0)
}

func TestWithLeadershipWorksOnlyOnTheLeaderOfItsTerm(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 3, withSums)
		c.ready()
		c.registered()
		leader, follower := c.leader(), c.follower()
		sessions := map[uint64]*node.Session{}
		for _, id := range []uint64{leader, follower} {
			var err error
			if sessions[id], err = c.groups[id].OpenSession(background(t)); err != nil {
				t.Fatal(err)
			}
		}
		onLeader, onFollower := c.groups[leader].WithLeadership(background(t)), c.groups[follower].WithLeadership(background(t))

		if _, err := c.groups[leader].Propose(onLeader, number(5)); err != nil {
			t.Fatal(err)
		}
		if _, err := c.groups[follower].Read(onFollower, nil, node.Linearizable); err != nil {
			t.Errorf("a read on a follower: %v", err)
		}
		if _, err := c.groups[follower].Propose(onFollower, nil); node.AdviceOf(err).Leader != leader {
			t.Errorf("%v does not name the leader, node %d", err, leader)
		}
		wantRejected(t, onFollower, c.nodes[follower], sessions[follower])
		wantRejected(t, onLeader, c.nodes[follower], sessions[follower]) // the context of another node

		c.lead(follower)
		wantRejected(t, onFollower, c.nodes[follower], sessions[follower]) // it was bound before the election
		c.lead(leader)
		wantRejected(t, onLeader, c.nodes[leader], sessions[leader])
		if got := c.add(leader, 0); got != 5 {
			t.Errorf("total %d, want 5", got)
		}

		// A leader that loses its quorum steps down without a new term.
		onLeader = c.groups[leader].WithLeadership(background(t))
		c.stopAllBut(leader)
		c.within("there is no leader", func() bool { return c.groups[leader].Leader() == 0 })
		wantRejected(t, onLeader, c.nodes[leader], sessions[leader])
	})
}

// Leadership is lost and regained between the check of the term and the action, where the progress callback runs.
func TestBoundChangeStopsInALaterTerm(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		name     string
		change   func(c *testCluster) node.Change
		phase    node.Phase
		learners []uint64
	}{
		{"before the first step", func(*testCluster) node.Change { return node.Change{Remove: []uint64{3}} },
			node.PhaseSwitching, nil},
		{"before its own transfer", func(*testCluster) node.Change { return node.Change{Remove: []uint64{1}} },
			node.PhaseTransferring, nil},
		{"after the first step", func(c *testCluster) node.Change { return node.Change{Add: []node.Member{c.join(4)}} },
			node.PhaseSwitching, []uint64{4}},
	} {
		t.Run(test.name, virtually(func(t *testing.T) {
			c := newTestCluster(t, 3, nil)
			c.ready()
			c.registered()
			c.lead(1)
			g := c.groups[1]

			_, err := g.ChangeMembership(g.WithLeadership(background(t)), test.change(c), func(p node.ChangeProgress) {
				if p.Phase == test.phase {
					c.reelect(1)
				}
			})
			wantStopped(t, err, test.learners != nil)
			c.add(1, 0)
			wantMembers(t, g.Membership(), []uint64{1, 2, 3}, test.learners)
			if leader := c.leader(); leader != 1 {
				t.Errorf("the stopped change has moved leadership to node %d", leader)
			}
		}))
	}
}

func TestBoundChangeRemovesItsOwnLeader(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.ready()
		c.lead(1)
		g := c.groups[1]

		m, err := g.ChangeMembership(g.WithLeadership(background(t)), node.Change{Add: []node.Member{c.join(4)}, Remove: []uint64{1}}, nil)
		if err != nil {
			t.Fatal(err)
		}
		wantMembers(t, m, []uint64{2, 3, 4}, nil)
	})
}

// A leader that is partitioned during its transfer has not transferred anything, and must not continue when it reconnects.
func TestBoundChangeStopsIfItsTransferFails(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newLinkedCluster(t, 1, tick)
		g := c.nodes[1].Group(1)
		c.within("node 1 leads", func() bool { return g.TransferLeadership(background(t), 1) == nil })

		_, err := g.ChangeMembership(g.WithLeadership(background(t)), node.Change{Remove: []uint64{1}}, func(p node.ChangeProgress) {
			if p.Phase == node.PhaseTransferring {
				c.cutOff(1, true)
			}
		})
		wantStopped(t, err, false)
		c.cutOff(1, false)
		if err := g.CatchUp(background(t)); err != nil {
			t.Fatal(err)
		}
		wantMembers(t, g.Membership(), []uint64{1, 2, 3}, nil)
	})
}

// As in release 0.8, the context of server.Service.WhileLeader restricts only the writes to its own replica.
func TestContextOfWhileLeaderRestrictsOnlyWrites(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.ready()
		c.registered()
		c.lead(1)
		g := c.groups[1]
		ctx := private.Of(g).WithTerm(background(t), g.Status().Term)
		if _, err := c.groups[2].Propose(ctx, number(1)); err != nil {
			t.Errorf("a write through another node: %v", err)
		}

		c.lead(2)
		wantNotLeader(t, "Propose", errorOf(g.Propose(ctx, number(1))))
		if _, err := g.OpenSession(ctx); err != nil {
			t.Errorf("OpenSession: %v", err)
		}
		if _, err := g.ChangeMembership(ctx, node.Change{Remove: []uint64{3}}, nil); err != nil {
			t.Errorf("ChangeMembership: %v", err)
		}
	})
}
