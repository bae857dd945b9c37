package node_test

import (
	"testing"
	"time"

	"github.com/connectraft/connect/internal/test/fulltest"
)

// A node left over from an earlier cluster with the same name dials the members of an established cluster, which ignore it. They must still
// ignore it after they bootstrap a second group.
func TestSecondGroupDoesNotLetANonMemberFenceLogs(t *testing.T) {
	fulltest.Only(t)
	virtual(t, func(t *testing.T) {
		s, all := newSite(t), []uint64{1, 2, 3}
		s.bootstrap(1, 2, 3, 4)
		s.stop(1, 2, 3, 4)
		for _, id := range all {
			s.wipe(id)
		}
		s.bootstrap(all...)
		s.advanceTerms(all, all...) // after a restart the cluster no longer counts as newly bootstrapped

		s.start(4, []uint64{1, 2, 3, 4})
		time.Sleep(5 * settleTime)
		if s.wantServing(all...); t.Failed() {
			t.Fatal("the non-member stopped the cluster before the second group started")
		}

		upgrade := func() {
			s.stop(4)
			for _, id := range all {
				s.start(id, all)
				if _, err := s.nodes[id].StartGroup(2, &sum{}); err != nil {
					t.Fatal(err)
				}
			}
			time.Sleep(5 * settleTime)
		}
		upgrade()
		s.wantServing(all...)
		s.start(4, []uint64{1, 2, 3, 4})
		time.Sleep(5 * settleTime)
		for _, id := range all {
			if err := s.nodes[id].Err(); err != nil {
				t.Errorf("node %d has stopped: %v", id, err)
			}
		}

		upgrade()
		time.Sleep(3 * time.Minute)
		for _, id := range all {
			if err := s.nodes[id].Group(1).Ready(); err != nil {
				t.Errorf("node %d: Ready = %v after a restart without the non-member, want nil", id, err)
			}
		}
	})
}
