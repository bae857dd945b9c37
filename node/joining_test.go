package node_test

import (
	"testing"

	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/statemachine"
)

// pausedMachine is a state machine whose Apply and Restore block until the test releases them.
type pausedMachine struct {
	sluggish
	applies <-chan struct{}
}

func (o *pausedMachine) Apply(meta statemachine.Meta, command []byte) ([]byte, error) {
	<-o.applies
	return o.sluggish.Apply(meta, command)
}

// A new member's log catches up long before its state machine has restored the snapshot and applied the later entries. The membership
// change must wait for the state machine before it promotes the member.
func TestMemberVotesOnlyWhenItsStateIsComplete(t *testing.T) {
	fulltest.Only(t)
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 1, func(o *node.Options) { o.SnapshotEntries = 20 })
		c.ready()
		c.growBeyond(1, 60)
		two, restores, applies := c.newMember(2), make(chan struct{}), make(chan struct{})
		if _, err := c.open(2).StartGroup(1, &pausedMachine{sluggish{goOn: restores}, applies}); err != nil {
			t.Fatal(err)
		}
		pauses := []struct {
			release   chan struct{}
			isReached func(node.MemberProgress) bool
		}{
			{restores, func(m node.MemberProgress) bool { return m.Restoring }},
			{applies, func(m node.MemberProgress) bool { return !m.Restoring && m.Bytes > 4<<20 }},
		}
		releaseNext := func() {
			close(pauses[0].release)
			pauses = pauses[1:]
		}
		const maxPolls = 60 // far longer than a member must stay caught up before promotion
		polls, written := 0, false
		m, err := c.groups[1].ChangeMembership(background(t), node.Change{Add: []node.Member{two}}, func(p node.ChangeProgress) {
			switch {
			case len(pauses) == 0:
			case p.Phase == node.PhaseSwitching:
				t.Errorf("phase = %s while the new member has %d steps left", p.Phase, len(pauses))
				for len(pauses) > 0 {
					releaseNext()
				}
			case len(p.Members) == 1 && pauses[0].isReached(p.Members[0]):
				for i := 0; i < 12 && !written; i++ {
					if _, err := c.groups[1].Propose(background(t), make([]byte, 512<<10)); err != nil {
						t.Error(err)
					}
				}
				written = true
				if polls++; polls%maxPolls == 0 {
					releaseNext()
				}
			}
		})
		for len(pauses) > 0 {
			releaseNext()
		}
		if err != nil {
			t.Fatal(err)
		}
		wantMembers(t, m, []uint64{1, 2}, nil)
		c.add(1, 1)
	})
}
