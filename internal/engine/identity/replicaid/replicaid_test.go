package replicaid_test

import (
	"math"
	"testing"

	"github.com/connectraft/connect/internal/engine/identity/replicaid"
)

func TestReplicaIDEncodesMember(t *testing.T) {
	for _, member := range []uint64{1, 2, replicaid.RandomMemberMax} {
		seen := map[uint64]bool{member: true}
		for _, random := range []uint64{0, 1 << 16, 1 << 61, math.MaxUint64} {
			id := replicaid.New(member, random)
			if seen[id] || !replicaid.JoinedAfterBootstrap(id) || replicaid.Member(id) != member || id > math.MaxInt64 {
				t.Errorf("New(%d, %#x) = %#x with member %d, want a unique ID of the same member", member, random, id, replicaid.Member(id))
			}
			seen[id] = true
		}
	}
	for _, first := range []uint64{0, 1, replicaid.RandomMemberMax + 1, replicaid.MemberMax} {
		if replicaid.JoinedAfterBootstrap(first) || replicaid.Member(first) != first {
			t.Errorf("initial ID %d was decoded as a new replica of member %d", first, replicaid.Member(first))
		}
	}
}
