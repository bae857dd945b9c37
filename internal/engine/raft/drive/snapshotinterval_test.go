package drive

import (
	"testing"

	"github.com/connectraft/connect/snap"
)

func TestSnapshotIntervalGrowsWithTheState(t *testing.T) {
	const mib = 1 << 20
	for name, c := range map[string]struct {
		entries, want uint64
		bytes, size   int64
		isOnDisk      bool
	}{
		"small state":          {bytes: 64 * mib, size: mib, want: 10_000},
		"medium state":         {bytes: 64 * mib, size: 10 * mib, want: 20_480},
		"large state":          {bytes: 64 * mib, size: 500 * mib, want: 131_072},
		"raised byte limit":    {bytes: 1024 * mib, size: 500 * mib, want: 1_024_000},
		"lowered byte limit":   {bytes: mib, size: 500 * mib, want: 10_000},
		"configured threshold": {entries: 10_000, bytes: 64 * mib, size: 500 * mib, want: 10_000},
		"on-disk state":        {bytes: 64 * mib, size: 500 * mib, want: 10_000, isOnDisk: true},
	} {
		g := &Group{Node: &Node{Options: Options{SnapshotEntries: c.entries, SnapshotBytes: c.bytes}}}
		if c.isOnDisk {
			g.DiskState = struct{ StateStore }{}
		}
		if got := (&Applier{group: g}).snapshotEntries(); got != 10_000 {
			t.Errorf("%s: interval before the first snapshot = %d, want 10000", name, got)
		}
		g.Snapshots.newest.Store(&snap.Manifest{Size: c.size})
		if got := (&Applier{group: g}).snapshotEntries(); got != c.want {
			t.Errorf("%s: interval = %d, want %d", name, got, c.want)
		}
	}
}

// Counted in default intervals, the snapshot would be overdue on every member as soon as it is due.
func TestPermitsCountInTheGrownInterval(t *testing.T) {
	const interval = 3 * automaticEntriesMin
	c := newTestMember(t)
	c.Node.SnapshotEntries = 0
	c.Snapshots.newest.Store(&snap.Manifest{Meta: snap.Meta{Index: 1}, Size: interval * paddingBytes})
	awaitPermit := func() {
		for range 3 {
			c.follow()
			c.tick(9)
		}
	}

	c.apply(interval - 1)
	awaitPermit()
	if c.requestedPermit() || len(c.store.list) != 0 {
		t.Fatal("a snapshot is due before the end of the interval")
	}

	c.apply(1)
	awaitPermit()
	if !c.requestedPermit() || len(c.store.list) != 0 {
		t.Fatalf("want a permit request and no snapshot after one interval; got %d snapshots", len(c.store.list))
	}

	c.apply(interval)
	awaitPermit()
	if len(c.store.list) != 1 {
		t.Errorf("%d snapshots were written after two intervals, want 1", len(c.store.list))
	}
}

// An entry of 400 bytes occupies 1,024 bytes if it is written alone. The disk formula assumes intervals of about SnapshotBytes.
func TestGrownIntervalCountsThePaddingOfEachEntry(t *testing.T) {
	const limit, entryBytes, writeBytes = 16 << 20, 400, 1024
	c := newTestMember(t)
	c.Node.SnapshotEntries, c.Node.SnapshotBytes = 0, limit
	c.Snapshots.newest.Store(&snap.Manifest{Meta: snap.Meta{Index: 1}, Size: 1 << 30})
	isDueAt := func(walBytes int64) bool {
		c.Applier.entriesSince, c.Applier.bytesSince = uint64(walBytes/writeBytes), walBytes/writeBytes*entryBytes
		c.Applier.maybeSnapshot(false)
		c.work()
		return c.blocking.phase == phaseDue
	}

	if isDueAt(limit * 3 / 4) {
		t.Error("a snapshot is due after three quarters of the limit")
	}
	if !isDueAt(limit * 6 / 5) {
		t.Error("no snapshot is due, although the WAL has grown by 1.2 times the limit")
	}
}
