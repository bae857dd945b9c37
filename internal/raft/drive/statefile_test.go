package drive

import (
	"errors"
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/raft/replica"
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

// committingSender requests a commit as soon as a transfer starts.
type committingSender struct{ *fake }

func (s committingSender) SendSnapshot(uint64, *pb.Message, func(error)) {
	s.group.RequestSnapshot(func(uint64, error) {})
}

func TestTransferStartsAfterTheEntriesOfItsReadyAreQueued(t *testing.T) {
	c := newTestMember(t)
	c.Group.SnapshotSender, c.tasks = committingSender{c.fake}, nil
	m := &pb.Message{Type: pb.MsgSnap.Enum(), To: new(uint64(3)), Term: new(uint64(1))}

	c.dispatch(&replica.Ready{Messages: []*pb.Message{m}, Apply: &replica.Apply{}}, c.Node.Clock.Now())
	if len(c.tasks) != 2 || c.tasks[0].apply == nil {
		t.Errorf("tasks = %+v, want the entries and then the commit", c.tasks)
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
