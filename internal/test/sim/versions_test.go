package sim

import (
	"bytes"
	"slices"
	"testing"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/raft/replica"
	"github.com/connectraft/connect/internal/test/fulltest"
)

// TestVersionsSideBySide holds that what is refused is refused for its format alone, in an entry and in
// a snapshot, that no node refuses anything when all can read before any of them writes, and that in the end
// nothing is missing.
func TestVersionsSideBySide(t *testing.T) {
	fulltest.Only(t)
	var refused [2]int
	for seed := uint64(1); seed <= 30; seed++ {
		p := drawPlan(seed, 20*time.Second, faultUpgrade, faultChange, faultChange, faultOutage)
		r := simulate(t, seed, p, noMutant, nil)
		if r.violation != nil {
			t.Fatalf("seed %d: %v", seed, r.violation)
		}
		if p.config.rollout == readFirst && r.stats.refused != [2]int{} {
			t.Errorf("seed %d: %v refusals though all can read", seed, r.stats.refused)
		}
		for i, n := range r.stats.refused {
			refused[i] += n
		}
	}
	if slices.Contains(refused[:], 0) {
		t.Errorf("refused were %v entries and snapshots, want some of each", refused)
	}
	t.Logf("refused were %v entries and snapshots", refused)
}

// TestNextFormats holds the twins against the product's own decoders.
func TestNextFormats(t *testing.T) {
	data := make([]byte, 13)
	data[0], data[1] = presentEntry, 7
	if _, err := replica.Unpack(data); err != nil {
		t.Errorf("the present format of entries is another one: %v", err)
	}
	if _, err := replica.Unpack(toNextEntry(data)); err == nil {
		t.Error("the next format of entries is read")
	}
	normal := pb.EntryNormal
	if back := toPresentEntry(&pb.Entry{Type: &normal, Data: toNextEntry(data)}); !bytes.Equal(
		back.GetData(), data) {
		t.Errorf("%x comes back as %x", data, back.GetData())
	}
}
