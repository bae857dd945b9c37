package node_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/statemachine"
)

// createGroup has a node create a group, which must succeed.
func (c *testCluster) createGroup(at, group uint64) {
	c.t.Helper()
	if err := c.nodes[at].CreateGroup(background(c.t), group); err != nil {
		c.t.Fatal(err)
	}
}

// awaitSum waits until a node serves a group with the given sum.
func (c *testCluster) awaitSum(id, group, want uint64) {
	c.t.Helper()
	c.everywhere(group, true)
	r, err := c.nodes[id].Group(group).Read(background(c.t), nil, node.Linearizable)
	if err != nil || total(r.Answer) != want {
		c.t.Errorf("node %d has %v (%v) in group %d, want the sum %d", id, r.Answer, err, group, want)
	}
}

func TestCreatedGroupGetsTheLearners(t *testing.T) {
	t.Parallel()
	for _, caller := range []uint64{2, 4} { // a voter and a learner
		t.Run(fmt.Sprint("caller=", caller), virtually(func(t *testing.T) {
			c := newTestCluster(t, 3, withMachines)
			c.change(c.leader(), node.Change{Learn: []node.Member{c.join(4), c.join(5)}})
			c.stop(5)

			c.createGroup(caller, 7)
			c.start(5)

			c.everywhere(7, true)
			c.addTo(1, 7, 3)
			c.awaitSum(5, 7, 3)
			if m := c.nodes[5].Group(7).Membership(); len(m.Voters) != 3 || len(m.Learners) != 2 {
				t.Errorf("group 7 has %v, want three voters and two learners", &m)
			}
		}))
	}
}

func TestInterruptedCreationStillAddsTheLearners(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 1, func(o *node.Options) {
			o.Machines = func(uint64) (statemachine.Machine, error) { return nil, errors.New("not yet") }
		})
		c.change(1, node.Change{Learn: []node.Member{c.join(2)}})
		time.Sleep(100 * tick) // virtual time, in which the learner is registered
		if err := c.nodes[1].CreateGroup(background(t), 7); !errors.Is(err, node.ErrUnknown) {
			t.Fatalf("got %v, want ErrUnknown", err)
		}

		withMachines(&c.options)
		c.restart()
		c.everywhere(7, true)
		c.addTo(1, 7, 3)
		c.awaitSum(2, 7, 3)
	})
}

func TestLearnerStaysOutOfGroupsThatTheOperatorExcludes(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 1, withMachines)
		c.createGroup(1, 7)
		c.change(1, node.Change{Learn: []node.Member{c.join(2)}})
		time.Sleep(100 * tick) // virtual time
		c.createGroup(1, 8)
		if _, isMember := c.nodes[1].Group(8).Member(2); !isMember {
			t.Fatal("CreateGroup has returned, but the group lacks the learner")
		}
		changeMembers(t, c.nodes[1].Group(8), node.Change{Remove: []uint64{2}})

		c.restart()
		time.Sleep(200 * tick)
		for _, group := range []uint64{7, 8} {
			if m := c.nodes[1].Group(group).Membership(); len(m.Voters) != 1 || len(m.Learners) != 0 {
				t.Errorf("group %d has %v, want only node 1", group, &m)
			}
		}
	})
}
