package sim

import (
	"bytes"
	"slices"
	"testing"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/raft/replica"
	"github.com/connectraft/connect/internal/test/fulltest"
)

// TestMixedVersions checks that entries and snapshots are rejected only because of their format, that nothing is rejected
// if all nodes can read a format before any writes it, and that no data is missing at the end.
func TestMixedVersions(t *testing.T) {
	fulltest.Only(t)
	var rejected [2]int
	for seed := uint64(1); seed <= 30; seed++ {
		p := drawPlan(seed, 20*time.Second, faultUpgrade, faultChange, faultChange, faultOutage)
		r := simulate(t, seed, p, noMutant, nil)
		if r.violation != nil {
			t.Fatalf("seed %d: %v", seed, r.violation)
		}
		if p.config.rollout == readFirst && r.stats.rejected != [2]int{} {
			t.Errorf("seed %d: %v rejections, want none because all nodes can read the format", seed, r.stats.rejected)
		}
		for i, n := range r.stats.rejected {
			rejected[i] += n
		}
	}
	if slices.Contains(rejected[:], 0) {
		t.Errorf("rejected %v entries and snapshots, want some of each", rejected)
	}
	t.Logf("rejected %v entries and snapshots", rejected)
}

// TestNextFormats checks the simulated next formats against the production decoders.
func TestNextFormats(t *testing.T) {
	data := make([]byte, 13)
	data[0], data[1] = presentEntry, 7
	if _, err := replica.Unpack(data); err != nil {
		t.Errorf("decoding the current entry format: %v", err)
	}
	if _, err := replica.Unpack(toNextEntry(data)); err == nil {
		t.Error("the next entry format was decoded, want an error")
	}
	normal := pb.EntryNormal
	if back := toPresentEntry(&pb.Entry{Type: &normal, Data: toNextEntry(data)}); !bytes.Equal(
		back.GetData(), data) {
		t.Errorf("round trip of %x = %x", data, back.GetData())
	}
}
