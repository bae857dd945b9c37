package admin_test

import (
	"reflect"
	"testing"

	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/raft/replicaid"
)

func TestStatusOfOlderNodeIsTranslatedToMemberIDs(t *testing.T) {
	one, two := replicaid.New(1, 1<<40), replicaid.New(2, 1<<41)
	s := admin.Status{Groups: []admin.Group{{Leader: one, Transfers: []admin.SnapshotTransfer{{Peer: two}},
		Membership: admin.Membership{Voters: []admin.Member{{ID: 2, Incarnation: 20}, {ID: 3}, {ID: one}},
			Learners: []admin.Member{{ID: 5}, {ID: two, Incarnation: 21}}, Removed: []uint64{1, 4}}}}}
	s.ToMembers()
	want := admin.Group{Leader: 1, Transfers: []admin.SnapshotTransfer{{Peer: 2}},
		Membership: admin.Membership{Voters: []admin.Member{{ID: 1}, {ID: 2, Incarnation: 20}, {ID: 3}},
			Learners: []admin.Member{{ID: 5}}, Leaving: []admin.Member{}, Removed: []uint64{4}, NewDisks: []uint64{2}}}
	if !reflect.DeepEqual(s.Groups[0], want) {
		t.Errorf("got %+v\nwant %+v", s.Groups[0], want)
	}
	if want.Membership.ToMembers() {
		t.Error("a membership without rejoined replicas was translated, want it unchanged")
	}
}
