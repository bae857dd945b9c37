package recovery_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/connectraft/connect/wal"
)

// soleVoter writes the directory of a single node with two groups. The log of group 2 starts after a snapshot.
func soleVoter(t *testing.T) *disk {
	return (&disk{t: t, dir: t.TempDir(), id: 1, groups: map[uint64]*history{
		1: {terms: []uint64{1, 1, 1, 1, 1}, commit: 6, voters: []uint64{1}},
		2: {terms: []uint64{1, 1, 1}, commit: 4, voters: []uint64{1}, snap: 3},
	}}).write()
}

func TestSoleVoterIsRepaired(t *testing.T) {
	t.Parallel()
	d := soleVoter(t)
	d.corrupt()
	walDir := filepath.Join(d.dir, "wal")
	corrupt := content(t, walDir)

	v := read(t, d)
	if v.Done || len(v.Objections) > 0 {
		t.Fatalf("verdict = %+v, want a repair", v)
	}
	result, err := v.Apply()
	d.must(err)
	if strings.ReplaceAll(content(t, result.SavedWAL), result.SavedWAL, walDir) != corrupt {
		t.Errorf("%s differs from the corrupt WAL", result.SavedWAL)
	}

	repaired := content(t, d.dir)
	_, err = read(t, d).Apply()
	d.must(err)
	if content(t, d.dir) != repaired {
		t.Error("repeating the recovery changed the directory")
	}
	d.checkServes(map[uint64]string{1: entries(1, 1, 1), 2: entries(2, 1, 1, 1)})
}

func TestSoleVoterWithLostSnapshotIsRejected(t *testing.T) {
	t.Parallel()
	d := soleVoter(t)
	d.must(os.RemoveAll(filepath.Join(d.dir, "snap")))
	if _, err := read(t, d).Apply(); !strings.Contains(fmt.Sprint(err), "group 2 cannot be recovered") {
		t.Errorf("Apply = %v, want an error about group 2", err)
	}
}

func TestSoleVoterWithCustomStoreIsRejected(t *testing.T) {
	t.Parallel()
	d := soleVoter(t)
	d.must(os.MkdirAll(filepath.Join(d.dir, "state", "1", "store"), 0o700))
	d.corrupt()
	if v := read(t, d); !strings.Contains(fmt.Sprint(v.Objections), "may be ahead of the corrupt log") {
		t.Errorf("objections = %q, want one about the store", v.Objections)
	}
}

func TestLostMembershipIsNotReportedAsAQuorum(t *testing.T) {
	t.Parallel()
	d := (&disk{t: t, dir: t.TempDir(), id: 1, groups: map[uint64]*history{1: {terms: []uint64{1}, commit: 2}}}).write()
	if v := read(t, d); !strings.Contains(fmt.Sprint(v.Objections), "has lost its membership") {
		t.Errorf("objections = %q, want one about the membership", v.Objections)
	}
}

// fenceBeforeSnapshot corrupts entry 4 of group 1, and makes the fence durable as if the snapshot had been taken afterwards.
func (d *disk) fenceBeforeSnapshot() {
	d.corrupt()
	log, err := wal.Open(wal.Options{Dir: filepath.Join(d.dir, "wal"), SegmentBytes: 64 << 10, Repair: true,
		Identity: wal.Identity{ClusterID: "test", NodeID: d.id}})
	d.must(err)
	d.must(log.Close())
}

// The survivor with the gap has the newest log of group 1, but the other one becomes the target.
func TestEntriesAfterACoveredGapAreCopied(t *testing.T) {
	t.Parallel()
	short, long := &history{terms: []uint64{1}, commit: 2, voters: five}, &history{terms: []uint64{1, 1}, commit: 2, voters: five}
	source := (&disk{t: t, dir: filepath.Join(t.TempDir(), "1"), id: 1, groups: map[uint64]*history{
		1: {terms: []uint64{1, 1, 1, 1, 1, 1}, commit: 6, voters: five, snap: 5, keepsPrefix: true}, 2: short, 3: short}}).write()
	target := (&disk{t: t, dir: filepath.Join(t.TempDir(), "2"), id: 2, groups: map[uint64]*history{1: short, 2: long, 3: long}}).write()
	source.fenceBeforeSnapshot()

	_, err := read(t, source, target).Apply()
	target.must(err)
	target.checkServes(map[uint64]string{1: entries(1, 1, 1, 1, 1, 1, 1)})
}

// The node replays the membership changes on top of the initial membership that the repair has assumed. The repair must remove
// the members that this replay adds.
func TestRepairOfALostMembershipRemovesLaterMembers(t *testing.T) {
	t.Parallel()
	learner, err := proto.Marshal(&pb.ConfChangeV2{Changes: []*pb.ConfChangeSingle{
		{Type: pb.ConfChangeAddLearnerNode.Enum(), NodeId: new(uint64(2))}}})
	d := &disk{t: t, dir: t.TempDir(), id: 1, groups: map[uint64]*history{1: {terms: []uint64{1, 1, 1}, commit: 4, voters: []uint64{1},
		other: map[uint64]*pb.Entry{3: {Type: pb.EntryConfChangeV2.Enum(), Data: learner}}}}}
	d.must(err)
	d.write().corruptFirstMark()

	v := read(t, d)
	if !strings.Contains(fmt.Sprint(v.Objections), "has lost its membership") {
		t.Errorf("objections = %q, want one about the membership", v.Objections)
	}
	result, err := v.Apply()
	d.must(err)
	if result.SavedWAL == "" {
		t.Error("the repair kept no copy of the WAL")
	}
	d.checkServes(map[uint64]string{1: command(1, 1, 2) + command(1, 1, 4)})
}

// corruptFirstMark flips a bit in the first frame, which has the initial membership.
func (d *disk) corruptFirstMark() {
	var frames []wal.Frame
	dir := filepath.Join(d.dir, "wal")
	_, err := wal.Inspect(wal.InspectOptions{Dir: dir, Visit: func(f *wal.Frame) error {
		frames = append(frames, *f)
		return nil
	}})
	d.must(err)

	path := filepath.Join(dir, frames[0].File)
	data, err := os.ReadFile(path)
	d.must(err)
	data[frames[0].Offset+frames[0].Length-1] ^= 1
	d.must(os.WriteFile(path, data, 0o600))
}

func TestRepairOfAStoreWithoutMembershipKeepsTheWAL(t *testing.T) {
	t.Parallel()
	d := (&disk{t: t, dir: t.TempDir(), id: 1, groups: map[uint64]*history{1: {terms: []uint64{1}, commit: 2, voters: []uint64{1}}}}).write()
	d.must(os.MkdirAll(filepath.Join(d.dir, "state", "1", "store"), 0o700))
	d.corruptFirstMark()

	result, err := read(t, d).Apply()
	d.must(err)
	if result.SavedWAL == "" {
		t.Error("the repair kept no copy of the WAL")
	}
}

// A snapshot covers the gap, but that proves nothing about the entries after an unknown end of the log.
func TestRepairIsLosslessOnlyIfTheEndIsKnown(t *testing.T) {
	t.Parallel()
	for _, isEndKnown := range []bool{true, false} {
		d := (&disk{t: t, dir: t.TempDir(), id: 1, groups: map[uint64]*history{
			1: {terms: []uint64{1, 1, 1, 1, 1, 1}, commit: 7, voters: []uint64{1}, snap: 5, keepsPrefix: true}}}).write()
		d.fenceBeforeSnapshot()
		if !isEndKnown {
			log, err := wal.Open(wal.Options{Dir: filepath.Join(d.dir, "wal"), SegmentBytes: 64 << 10, Repair: true,
				Identity: wal.Identity{ClusterID: "test", NodeID: d.id}})
			d.must(err)
			d.must(log.Fence(1))
			d.must(log.Close())
		}

		if isLossless := read(t, d).Groups[0].HasQuorum; isLossless != isEndKnown {
			t.Errorf("end is known = %t: repair is reported as lossless = %t", isEndKnown, isLossless)
		}
	}
}
