package node_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/transport"
)

// A node that is removed ends what it has taken, because no member answers it and it applies nothing any
// more: here a read of an index that it will never reach, among others.
func TestCallsOfARemovedNodeEnd(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.ready()
		leader := c.leader()
		away := leader%3 + 1
		g := c.groups[away]
		waits := g.GoRead(nil, node.AtLeast(1<<40))
		c.change(leader, node.Change{Remove: []uint64{away}})
		if _, err := waits.Wait(background(t)); !errors.Is(err, node.ErrRemoved) {
			t.Errorf("the read ends with %v, want ErrRemoved", err)
		}
		c.within("nothing is in flight", func() bool { return g.Status().Inflight == 0 })
	})
}

// The reads of a learner whose leader is gone end when their callers are gone, though it takes
// it for its leader still.
func TestReadsOfAForsakenLearnerMakeRoom(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.ready()
		c.change(c.leader(), node.Change{Learn: []node.Member{c.join(4)}})
		g := c.groups[4]
		c.within("the learner serves", func() bool { return g.Ready() == nil })
		for id := range uint64(3) {
			c.stop(id + 1)
		}
		var calls []node.Call
		for range 20 {
			calls = append(calls, g.GoRead(nil, node.Linearizable))
		}
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
		defer cancel()
		for _, call := range calls {
			if _, err := call.Wait(ctx); err == nil {
				t.Error("a read without a majority")
			}
		}
		c.within("nothing is in flight", func() bool { return g.Status().Inflight == 0 })
	})
}

// A removed node does not learn of later changes; to call a change done, because what it knew last
// has no such member, would be a lie.
func TestRemovedNodeCallsNoChangeDone(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 4, nil)
		c.ready()
		leader := c.leader()
		away := leader%4 + 1
		gone := c.groups[away]
		c.change(leader, node.Change{Remove: []uint64{away}})
		c.within("the node knows that it was removed", func() bool {
			return errors.Is(gone.Ready(), node.ErrRemoved)
		})
		c.stop(leader) // the removed node would ask it
		stays := away%4 + 1
		other := stays%4 + 1
		five := c.join(5)
		c.change(stays, node.Change{Learn: []node.Member{five}})
		c.within("the members have let go of it: until then it could ask them", func() bool {
			for _, id := range []uint64{stays, other, 5} {
				isAway := func(p transport.PeerStats) bool { return p.ID == away }
				if slices.ContainsFunc(c.nodes[id].Peers(), isAway) {
					return false
				}
			}
			return true
		})
		for name, remove := range map[string][]uint64{"another": {5}, "another and itself": {5, away}} {
			now, err := gone.ChangeMembership(background(t), node.Change{Remove: remove}, nil)
			if !errors.Is(err, node.ErrRemoved) {
				t.Errorf("%s: the change ends with %v and %v, want ErrRemoved", name, err, now)
			}
		}
		if _, err := gone.ChangeMembership(background(t), node.Change{Remove: []uint64{away}}, nil); err != nil {
			t.Errorf("to be removed again: %v", err)
		}
		voters := []uint64{leader, stays, other}
		slices.Sort(voters)
		wantMembers(t, c.groups[stays].Membership(), voters, []uint64{5})
	})
}

// Whoever is told that a node was removed may delete its directory. A power cut of the members that stay must not
// bring the members of before back then, because these would need its vote.
func TestRemovalIsDurableWhenItIsDone(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 4, nil)
		c.ready()
		for removed := uint64(4); removed > 1; removed-- {
			m := c.change(c.leader(), node.Change{Remove: []uint64{removed}})
			durable := 0
			for _, v := range m.Voters {
				if node.DurableCommit(c.groups[v.ID]) >= m.Version {
					durable++
				}
			}
			if durable <= len(m.Voters)/2 {
				t.Errorf("%d of %d voters have the removal of node %d on their disks", durable, len(m.Voters), removed)
			}
			c.stop(removed)
		}
	})
}

// A node hears of its own removal before the leader has on its disk that it is committed. Until a member that stays
// has, the node does not say that it can be switched off.
func TestRemovedNodeIsNeededUntilAMemberKnows(t *testing.T) {
	virtual(t, func(t *testing.T) {
		_, g, p := underFakeLeader(t)
		removal, err := proto.Marshal(&pb.ConfChangeV2{Changes: []*pb.ConfChangeSingle{
			{Type: pb.ConfChangeRemoveNode.Enum(), NodeId: new(uint64(1))}}})
		if err != nil {
			t.Fatal(err)
		}
		m := appendOf(2, 1, "")
		m.Entries[0].Type, m.Entries[0].Data = pb.EntryConfChangeV2.Enum(), removal
		p.SendRaft(1, 1, []*pb.Message{m})
		eventually(t, "the node has applied its removal", func() bool { return len(g.Membership().Voters) == 1 })
		if err := g.Ready(); err == nil || errors.Is(err, node.ErrRemoved) {
			t.Errorf("the node says %v", err)
		}
		notice := append(make([]byte, 8), `{"ask":"gone","now":{"version":2,"voters":[{"id":2}]}}`...)
		if err := p.Send(1, 1, 7, notice); err != nil {
			t.Fatal(err)
		}
		eventually(t, "the node says that it was removed", func() bool { return errors.Is(g.Ready(), node.ErrRemoved) })
	})
}

// A change that is asked for on the very node that it removes ends there as anywhere: when a majority of the voters that stay has
// applied it. The leader, which is the first to say so, may be the next to fail, and the others would need the removed node.
func TestRemovedNodeWaitsForAMajority(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 4, nil)
		c.ready()
		leader := c.leader()
		away := leader%4 + 1
		gone, stay := c.groups[away], []*node.Group{c.groups[leader], c.groups[away%4+1], c.groups[(away+1)%4+1]}
		first, second := node.HoldMachine(stay[1]), node.HoldMachine(stay[2])
		release := func() {
			first()
			second()
		}
		defer release()
		type end struct {
			err   error
			knows int
		}
		ended := make(chan end, 1)
		go func() {
			m, err := gone.ChangeMembership(background(t), node.Change{Remove: []uint64{away}}, nil)
			e := end{err: err}
			for _, g := range stay {
				if g.Membership().Version >= m.Version {
					e.knows++
				}
			}
			ended <- e
		}()
		c.within("the node knows that it was removed", func() bool { return errors.Is(gone.Ready(), node.ErrRemoved) })
		var e end
		select {
		case e = <-ended: // too soon
		case <-time.After(10 * tick):
			release()
			e = <-ended
		}
		if e.err != nil || e.knows < 2 {
			t.Errorf("the change ends with %v when %d of 3 voters have applied it", e.err, e.knows)
		}
	})
}

// A removed node comes back that has missed its removal. Most members refuse it. One has started again since, and does not know that
// it ever was a member. That one has to tell it, or it would ask for votes for ever, and keep the group from resting.
func TestRemovedNodeAsksWhoeverTakesIt(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 4, nil)
		c.ready()
		c.registered()
		leader := c.leader()
		away := leader%4 + 1
		forgets := away%4 + 1
		c.stop(away)
		c.change(leader, node.Change{Remove: []uint64{away}})
		c.within("the members have let go of it", func() bool {
			for _, n := range c.nodes {
				if slices.ContainsFunc(n.Peers(), func(p transport.PeerStats) bool { return p.ID == away }) {
					return false
				}
			}
			return true
		})
		if _, err := c.groups[forgets].Snapshot(background(t)); err != nil {
			t.Fatal(err)
		}
		c.stop(forgets)
		c.start(forgets)
		c.start(away)
		c.within("the node is told who the members are", func() bool { return node.WasToldOfRemoval(c.groups[away]) })
	})
}
