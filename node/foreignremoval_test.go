package node_test

import (
	"context"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/node"
)

// Two clusters have the same name and different UUIDs. An operator of the second one adds a
// node of the first by mistake, sees that it does not catch up, and removes it again. The first cluster must not be affected.
func TestRemovalNoticeDoesNotCrossClusters(t *testing.T) {
	fulltest.Only(t)
	for name, joining := range map[string][]uint64{"node listed in the config": {3}, "node not listed in the config": nil} {
		t.Run(name, virtually(func(t *testing.T) {
			s, all := newSite(t), []uint64{1, 2, 3}
			s.bootstrap(all...)
			s.advanceTerms(all, all...)
			if err := s.nodes[3].Group(1).TransferLeadership(background(t), 3); err != nil {
				t.Fatal(err)
			}
			s.bootstrap(4, 5)
			s.advanceTerms([]uint64{4, 5}, 4, 5)
			s.start(4, []uint64{4, 5}, joining...)
			s.start(5, []uint64{4, 5}, joining...)
			time.Sleep(settleTime)

			other := s.nodes[4].Group(1)
			ctx, cancel := context.WithTimeout(t.Context(), settleTime)
			defer cancel()
			if _, err := other.ChangeMembership(ctx, node.Change{Add: []node.Member{{ID: 3, Address: s.addresses[3]}}}, nil); err == nil {
				t.Fatal("ChangeMembership succeeded, want an error")
			}
			if s.wantServing(all...); t.Failed() {
				t.Fatal("the attempt to add the node has disturbed its cluster")
			}
			changeMembers(t, other, node.Change{Remove: []uint64{3}})
			time.Sleep(settleTime)
			s.stop(4, 5)

			time.Sleep(3 * time.Minute)
			s.wantServing(all...)
		}))
	}
}
