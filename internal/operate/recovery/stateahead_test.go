package recovery_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"go.etcd.io/bbolt"
	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/state/adapter"
	"github.com/connectraft/connect/internal/system/vfs"
	"github.com/connectraft/connect/internal/test/proctest"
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

// The membership changed before the first log entry, so only the on-disk state records it. In the second case the log has lost
// its tail, and the state is ahead of it.
func TestMembershipIsReadFromOnDiskState(t *testing.T) {
	t.Parallel()
	const committed = 5
	for name, log := range map[string]struct{ mark, last uint64 }{
		"truncated": {committed - 1, committed + 2}, "lost tail": {1, 3}} {
		t.Run(name, func(t *testing.T) {
			d := &disk{t: t, dir: t.TempDir(), id: 1}
			dir := filepath.Join(d.dir, "state", "1")
			d.must((vfs.OS{}).MkdirAll(dir))
			stage := apply.New(adapter.New(onDisk(t)))
			_, err := stage.Open(dir)
			d.must(err)
			stage.Init(apply.Position{Index: committed, Term: 2, Members: &pb.ConfState{Voters: five}}, nil)
			d.must(stage.Commit())
			d.must(stage.Close())
			d.writeLog(log.mark, log.last, &pb.ConfState{Voters: []uint64{1, 2, 9}})
			v := read(t, d)
			if got := fmt.Sprint(v.Groups[0].Voters); got != fmt.Sprint(five) {
				t.Errorf("voters = %s, want 1 to 5", got)
			}
			if isIntact := len(v.Groups[0].Present) == 1; isIntact != (log.last >= committed) {
				t.Errorf("member counts toward the quorum = %t, want true only with a complete log", isIntact)
			}
			if _, err := v.Apply(); err != nil {
				t.Fatal(err)
			}
			d.checkServesAlone(onDisk(t), max(committed, log.last))
		})
	}
}

// A node stopped after it received a snapshot from the leader, but before it recorded the snapshot in its log.
func TestSnapshotAheadOfLog(t *testing.T) {
	t.Parallel()
	d := &disk{t: t, dir: t.TempDir(), id: 1}
	d.writeSnapshotAhead()
	if _, err := read(t, d).Apply(); err != nil {
		t.Fatal(err)
	}
	d.checkServes(map[uint64]string{1: "nine "})
}

// A log is fenced for a group for which no survivor has data. The other groups must still be recovered.
func TestLostTailInUnrecoverableGroup(t *testing.T) {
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
	d.checkServes(map[uint64]string{1: "nine "})
}

// All log segments are truncated near their start, so only the snapshot remains.
func TestTruncatedSegments(t *testing.T) {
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
	d.checkServes(map[uint64]string{1: "nine "})
}

// writeSnapshotAhead writes a log, and a snapshot with a higher index.
func (d *disk) writeSnapshotAhead() {
	d.t.Helper()
	d.writeLog(1, 3, &pb.ConfState{Voters: five})
	store, err := snap.Open(filepath.Join(d.dir, "snap"), snap.Options{})
	d.must(err)
	w, err := store.Create(snap.Meta{Group: 1, Index: 9, Term: 3, ConfState: &pb.ConfState{Voters: five}})
	d.must(err)
	d.must(apply.New(adapter.New(&tape{all: []byte("nine ")})).Snapshot(w))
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

// checkServesAlone starts a node, and checks that it is the only voter and applies entries beyond last.
func (d *disk) checkServesAlone(machine statemachine.Machine, last uint64) {
	d.t.Helper()
	n, err := d.open()
	d.must(err)
	defer n.Close()
	g, err := n.StartGroup(1, machine)
	d.must(err)
	proctest.Within(d.t, time.Minute, "the group serves", func() bool { return g.Ready() == nil })
	if m, s := g.Membership(), g.Status(); len(m.Voters) != 1 || m.Joint || s.Applied <= last {
		d.t.Errorf("membership = %s, applied = %d, want a single voter that has applied new entries", &m, s.Applied)
	}
}
