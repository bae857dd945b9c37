package node

import (
	"strings"
	"testing"
	"testing/synctest"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/check/divergence"
	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/engine/raft/drive"
	"github.com/connectraft/connect/internal/state/adapter"
	"github.com/connectraft/connect/statemachine"
)

// A diverged member is no longer reported after its removal.
func TestRemovedMemberIsNotReportedAsDiverged(t *testing.T) {
	Virtual(t, func(t *testing.T) {
		n := openAlone(t)
		g := n.newGroup(6, blank{}, nil)
		setVoters := func(version uint64, voters ...uint64) {
			members := apply.New(adapter.New(blank{}))
			members.Init(apply.Position{Index: version, Term: 1, Members: &pb.ConfState{Voters: voters}}, nil)
			g.drive.Applier = drive.NewApplier(g.drive.Group, members)
			groupEnvironment{g}.OnMembershipChange(members.Membership(), false)
		}
		setVoters(1, 1, 3)
		_, _ = g.divergence.Machine.Apply(statemachine.Meta{Index: 1}, nil)
		g.tasks.start()
		defer g.tasks.stop()
		exchange := func(sums *divergence.Checksums) *divergence.Checksums {
			own, err := g.divergence.Serve(t.Context(), 3, 0, sums)
			if err != nil {
				t.Fatal(err)
			}
			synctest.Wait() // setVoters must not race with the apply stage
			return own
		}
		wrong := exchange(&divergence.Checksums{})
		wrong.Packed[len(wrong.Packed)-1]++ // in the checksum of the response
		exchange(wrong)
		if !strings.Contains(g.describeDivergences(), "node 3") {
			t.Fatal("different responses are not reported")
		}
		setVoters(2, 1)
		exchange(wrong) // was in flight during the removal
		if status := g.describeDivergences(); status != "" {
			t.Errorf("a removed member is still reported: %s", status)
		}
	})
}
