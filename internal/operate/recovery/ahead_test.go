package recovery_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"go.etcd.io/bbolt"
	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/raft/apply"
	"github.com/connectraft/connect/internal/test/proctest"
	"github.com/connectraft/connect/internal/vfs"
	"github.com/connectraft/connect/snap"
	"github.com/connectraft/connect/statemachine"
	"github.com/connectraft/connect/statemachine/bolt"
	"github.com/connectraft/connect/wal"
)

// onDisk is a state machine whose state is on disk.
func onDisk(t *testing.T) statemachine.Machine {
	t.Helper()
	m, err := bolt.Buckets("notes")(statemachine.Write("note", func(*bbolt.Tx, statemachine.Meta, string) (uint64, error) {
		return 0, nil
	}))
	if err != nil {
		t.Fatal(err)
	}
	return m
}

// The members changed before the log begins: only the state on disk still knows them. In the second case the log has
// lost its end, and the state has more.
func TestStateOnDiskKnowsTheMembers(t *testing.T) {
	t.Parallel()
	const committed = 5
	for name, log := range map[string]struct{ mark, last uint64 }{
		"truncated": {committed - 1, committed + 2}, "lost end": {1, 3}} {
		t.Run(name, func(t *testing.T) {
			d := &disk{t: t, dir: t.TempDir(), id: 1}
			dir := filepath.Join(d.dir, "state", "1")
			d.must((vfs.OS{}).MkdirAll(dir))
			stage := apply.New(onDisk(t))
			_, err := stage.Open(dir)
			d.must(err)
			stage.Init(apply.Position{Index: committed, Term: 2, Members: &pb.ConfState{Voters: five}}, nil)
			d.must(stage.Commit())
			d.must(stage.Close())
			d.writeLog(log.mark, log.last, &pb.ConfState{Voters: []uint64{1, 2, 9}})
			v := read(t, d)
			if got := fmt.Sprint(v.Groups[0].Voters); got != fmt.Sprint(five) {
				t.Errorf("the voters are %s", got)
			}
			if isWhole := len(v.Groups[0].Present) == 1; isWhole != (log.last >= committed) {
				t.Errorf("the member counts for a majority: %t", isWhole)
			}
			if _, err := v.Apply(); err != nil {
				t.Fatal(err)
			}
			d.servesAlone(onDisk(t), max(committed, log.last))
		})
	}
}

// A node was stopped when it had taken a snapshot of its leader, and its log did not know that yet.
func TestSnapshotThatIsAheadOfTheLog(t *testing.T) {
	t.Parallel()
	d := &disk{t: t, dir: t.TempDir(), id: 1}
	d.writeSnapshotAhead()
	if _, err := read(t, d).Apply(); err != nil {
		t.Fatal(err)
	}
	d.serves(map[uint64]string{1: "nine "})
}

// A log is fenced in a group of which no survivor has anything. That must not stop the other groups.
func TestLostEndOfAGroupThatDoesNotGoOn(t *testing.T) {
	t.Parallel()
	d := &disk{t: t, dir: t.TempDir(), id: 1}
	d.writeSnapshotAhead()
	log, err := wal.Open(wal.Options{FS: vfs.OS{}, Dir: filepath.Join(d.dir, "wal"), SegmentBytes: 64 << 10,
		Identity: wal.Identity{ClusterID: "test", NodeID: d.id}})
	d.must(err)
	d.must(log.Fence(2))
	d.must(log.Close())
	_, err = read(t, d).Apply()
	d.must(err)
	d.serves(map[uint64]string{1: "nine "})
}

// The disk has cut off the files of the log near their beginnings, and only the snapshot is left.
func TestLogOfStumps(t *testing.T) {
	t.Parallel()
	d := &disk{t: t, dir: t.TempDir(), id: 1}
	d.writeSnapshotAhead()
	files, err := filepath.Glob(filepath.Join(d.dir, "wal", "*.wal"))
	d.must(err)
	for _, file := range files {
		d.must(os.Truncate(file, 1000))
	}
	if _, err := read(t, d).Apply(); err != nil {
		t.Fatal(err)
	}
	d.serves(map[uint64]string{1: "nine "})
}

// writeSnapshotAhead writes a log, and a snapshot that has more.
func (d *disk) writeSnapshotAhead() {
	d.t.Helper()
	d.writeLog(1, 3, &pb.ConfState{Voters: five})
	store, err := snap.Open(filepath.Join(d.dir, "snap"), snap.Options{})
	d.must(err)
	w, err := store.Create(snap.Meta{Group: 1, Index: 9, Term: 3, ConfState: &pb.ConfState{Voters: five}})
	d.must(err)
	d.must(apply.New(&tape{all: []byte("nine ")}).Snapshot(w))
	_, err = w.Commit()
	d.must(err)
	d.must(store.Close())
}

// writeLog writes the log of group 1, with entries of term 2 that have no commands.
func (d *disk) writeLog(mark, last uint64, members *pb.ConfState) {
	d.t.Helper()
	log, err := wal.Open(wal.Options{FS: vfs.OS{}, Dir: filepath.Join(d.dir, "wal"), SegmentBytes: 64 << 10,
		Identity: wal.Identity{ClusterID: "test", NodeID: d.id}})
	d.must(err)
	u := wal.Update{Group: 1, State: &wal.State{Term: 2, Commit: mark},
		Mark: &wal.Mark{Index: mark, Term: 2, ConfState: members}}
	for index := mark + 1; index <= last; index++ {
		u.Entries = append(u.Entries, &pb.Entry{Index: &index, Term: new(uint64(2))})
	}
	d.must(log.Append([]wal.Update{u}, true))
	d.must(log.Close())
}

// servesAlone starts a node, which has to apply more than the entries up to last.
func (d *disk) servesAlone(machine statemachine.Machine, last uint64) {
	d.t.Helper()
	n, err := d.open()
	d.must(err)
	defer n.Close()
	g, err := n.StartGroup(1, machine)
	d.must(err)
	proctest.Within(d.t, time.Minute, "the group serves", func() bool { return g.Ready() == nil })
	if m, s := g.Membership(), g.Status(); len(m.Voters) != 1 || m.Joint || s.Applied <= last {
		d.t.Errorf("members %s, applied %d", &m, s.Applied)
	}
}
