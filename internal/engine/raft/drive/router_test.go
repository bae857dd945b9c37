package drive

import (
	"testing"

	"go.etcd.io/raft/v3"

	"github.com/connectraft/connect/internal/engine/cluster/placement"
)

// A leader with a stalled disk cannot publish that it was deposed. IsCurrent therefore returns false if the shard map has
// a leader in a later term, but not if the map is stale or the later term has no leader.
func TestDeposedLeaderIsNotCurrent(t *testing.T) {
	_, d := newFake(t, 1, 2, 3)
	d.Role.Store(uint64(raft.StateLeader))
	d.Leader.Store(1)
	d.Term.Store(5)
	for _, c := range []struct {
		term, leader uint64
		want         bool
	}{{4, 2, true}, {5, 1, true}, {6, raft.None, true}, {6, 2, false}} {
		d.Node.SetShardMap(&placement.Map{Shards: map[uint64]placement.Shard{d.ID: {Term: c.term, Leader: c.leader}}})
		if got := d.IsCurrent(); got != c.want {
			t.Errorf("%+v: IsCurrent() = %v", c, got)
		}
	}
}
