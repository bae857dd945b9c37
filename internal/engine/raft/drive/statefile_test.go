package drive

import (
	"errors"
	"testing"

	"github.com/connectraft/connect/snap"
)

// fileStage is a FileStore that has received a file for every index.
type fileStage struct{ *fullStage }

func (fileStage) OfferedBytes() int64 { return 1 }

func (s fileStage) InstallFile(index uint64) (bool, error) {
	s.index, s.pending, s.isFull, s.lacksSpace = index, 0, false, false
	return true, nil
}

func TestInstalledFileEndsTheShortageAndDropsTheOldSnapshot(t *testing.T) {
	d, s := newFullStage(t, true)
	d.DiskState, d.Snapshots.Store = fileStage{s}, &memSnapshots{}
	applyRange(d, 2, 20)
	if !d.Applier.RejectsCommands() {
		t.Fatal("RejectsCommands() = false with a full disk, want true")
	}
	d.Snapshots.newest.Store(&snap.Manifest{Meta: snap.Meta{Index: 1}})

	if err := d.Applier.installSnapshot(30); err != nil {
		t.Fatal(err)
	}
	if rejects, newest := d.Applier.RejectsCommands(), d.Snapshots.index(); rejects || newest != 0 {
		t.Errorf("RejectsCommands() = %t, snapshot index = %d; want false and 0", rejects, newest)
	}
}

func TestOnlyAnInterruptedFileIsRetried(t *testing.T) {
	offer, err := RaftSnapshot(&snap.Manifest{Meta: snap.Meta{Group: 1, Index: 1, Machine: StateFile}, Size: 1 << 20})
	if err != nil {
		t.Fatal(err)
	}
	for failure, want := range map[error]bool{errors.New("connection reset"): true, ErrFileUnusable: false} {
		c := newTestMember(t)
		c.failSend(c.core, 3, pin{snapshot: offer}, failure)
		if got := c.pins[3].retriesFile; got != want {
			t.Errorf("%v: retriesFile = %t, want %t", failure, got, want)
		}
	}
}
