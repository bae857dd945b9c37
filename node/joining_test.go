package node_test

import (
	"testing"

	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/statemachine"
)

// overtaken is a state machine that applies nothing, and restores nothing, before it is told to.
type overtaken struct {
	sluggish
	applies <-chan struct{}
}

func (o *overtaken) Apply(meta statemachine.Meta, command []byte) ([]byte, error) {
	<-o.applies
	return o.sluggish.Apply(meta, command)
}

// The log of a new member is complete long before its state machine has restored the snapshot and applied the entries after it. The
// member gets its vote only then, and the change waits for that.
func TestMemberVotesOnlyWhenItsStateIsComplete(t *testing.T) {
	fulltest.Only(t)
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 1, func(o *node.Options) { o.SnapshotEntries = 20 })
		c.ready()
		c.growBeyond(1, 60)
		two, restores, applies := c.newMember(2), make(chan struct{}), make(chan struct{})
		if _, err := c.open(2).StartGroup(1, &overtaken{sluggish{goOn: restores}, applies}); err != nil {
			t.Fatal(err)
		}
		halts := []struct {
			goOn  chan struct{}
			shows func(node.MemberProgress) bool
		}{
			{restores, func(m node.MemberProgress) bool { return m.Restoring }},
			{applies, func(m node.MemberProgress) bool { return !m.Restoring && m.Bytes > 4<<20 }},
		}
		goOn := func() {
			close(halts[0].goOn)
			halts = halts[1:]
		}
		const looksMax = 60 // many times as long as a member has to be close to the leader before it votes
		looks, written := 0, false
		m, err := c.groups[1].ChangeMembership(background(t), node.Change{Add: []node.Member{two}}, func(p node.ChangeProgress) {
			switch {
			case len(halts) == 0:
			case p.Phase == node.PhaseSwitching:
				t.Errorf("%s, and %d things are left to do for the new member", p.Phase, len(halts))
				for len(halts) > 0 {
					goOn()
				}
			case len(p.Members) == 1 && halts[0].shows(p.Members[0]):
				for i := 0; i < 12 && !written; i++ {
					if _, err := c.groups[1].Propose(background(t), make([]byte, 512<<10)); err != nil {
						t.Error(err)
					}
				}
				written = true
				if looks++; looks%looksMax == 0 {
					goOn()
				}
			}
		})
		for len(halts) > 0 {
			goOn()
		}
		if err != nil {
			t.Fatal(err)
		}
		wantMembers(t, m, []uint64{1, 2}, nil)
		c.add(1, 1)
	})
}
