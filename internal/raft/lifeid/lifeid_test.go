package lifeid_test

import (
	"math"
	"testing"

	"github.com/connectraft/connect/internal/raft/lifeid"
)

func TestAnIdTellsItsMember(t *testing.T) {
	for _, member := range []uint64{1, 2, lifeid.RenewableMax} {
		seen := map[uint64]bool{member: true}
		for _, random := range []uint64{0, 1 << 16, 1 << 61, math.MaxUint64} {
			id := lifeid.New(member, random)
			if seen[id] || !lifeid.IsLater(id) || lifeid.Member(id) != member || id > math.MaxInt64 {
				t.Errorf("member %d, random %#x: id %#x, which is of member %d", member, random, id, lifeid.Member(id))
			}
			seen[id] = true
		}
	}
	for _, first := range []uint64{0, 1, lifeid.RenewableMax + 1, lifeid.MemberMax} {
		if lifeid.IsLater(first) || lifeid.Member(first) != first {
			t.Errorf("%d is taken for a later life of member %d", first, lifeid.Member(first))
		}
	}
}
