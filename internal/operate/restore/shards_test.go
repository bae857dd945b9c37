package restore_test

import (
	"bytes"
	"testing"

	"github.com/connectraft/connect/internal/engine/cluster/placement"
	"github.com/connectraft/connect/internal/operate/restore"
)

// The generation is derived from Placement, so different shard configurations must produce different placements.
func TestPlacementDependsOnZonesAndReplicas(t *testing.T) {
	of := func(replicas int, zone string) []byte {
		m := restore.Target{Voters: []uint64{1, 2, 3, 4, 5}, Shards: placement.Config{Count: 4, Replicas: replicas, Zones: map[uint64]string{5: zone}}}
		return m.Placement()
	}
	if base := of(3, ""); bytes.Equal(base, of(5, "")) || bytes.Equal(base, of(3, "east")) {
		t.Error("different cluster files have the same placement")
	}
	if new(restore.Target).Placement() != nil {
		t.Error("Placement() of an unsharded cluster is not nil, which would change its generation")
	}
}
