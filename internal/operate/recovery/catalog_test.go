package recovery_test

import (
	"encoding/binary"
	"path/filepath"
	"slices"
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/engine/raft/replica"
)

func systemEntry(command []byte) *pb.Entry {
	header := binary.LittleEndian.AppendUint32(binary.LittleEndian.AppendUint64([]byte{2}, 1), 1)
	return &pb.Entry{Data: replica.AppendCommand(header, replica.Command{System: true, Data: command})}
}

func TestMissingGroups(t *testing.T) {
	t.Parallel()
	create := func(group uint64) *pb.Entry { return systemEntry(apply.CreateGroup(group, group, nil)) }
	other := func() *history { return &history{terms: []uint64{1}, commit: 2, voters: five} }
	one := (&disk{t: t, dir: filepath.Join(t.TempDir(), "1"), id: 1, groups: map[uint64]*history{
		1: {terms: []uint64{1, 1, 1, 1, 1, 1}, commit: 6, voters: five, other: map[uint64]*pb.Entry{
			2: create(20), 3: create(21), 4: create(22), 5: create(23), 6: systemEntry(apply.RemoveGroup(23)),
			7: create(24), // uncommitted
		}},
		21: other()}}).write()
	two := (&disk{t: t, dir: filepath.Join(t.TempDir(), "2"), id: 2, groups: map[uint64]*history{22: other()}}).write()

	if got, want := read(t, one).Missing, []uint64{20, 22, 24}; !slices.Equal(got, want) {
		t.Errorf("one survivor: missing groups = %v, want %v", got, want)
	}
	if got, want := read(t, one, two).Missing, []uint64{20, 24}; !slices.Equal(got, want) {
		t.Errorf("two survivors: missing groups = %v, want %v", got, want)
	}
}

// The repair discards entry 4 and all later ones, including the creation of group 21. The program starts group 30 itself.
func TestRepairListsGroupsOutsideTheCatalog(t *testing.T) {
	t.Parallel()
	create := func(group uint64) *pb.Entry { return systemEntry(apply.CreateGroup(group, group, nil)) }
	other := &history{terms: []uint64{1}, commit: 2, voters: []uint64{1}}
	for name, third := range map[string]*pb.Entry{"group 20 exists": nil, "group 20 was removed": systemEntry(apply.RemoveGroup(20))} {
		d := (&disk{t: t, dir: t.TempDir(), id: 1, groups: map[uint64]*history{
			1:  {terms: []uint64{1, 1, 1, 1, 1}, commit: 6, voters: []uint64{1}, other: map[uint64]*pb.Entry{2: create(20), 3: third, 5: create(21)}},
			20: other, 21: other, 30: other}}).write()
		if got := read(t, d).Unlisted; got != nil {
			t.Errorf("%s: unlisted groups of an intact log = %v, want none", name, got)
		}

		d.corrupt()
		if got, want := read(t, d).Unlisted, []uint64{21, 30}; !slices.Equal(got, want) {
			t.Errorf("%s: unlisted groups = %v, want %v", name, got, want)
		}
	}
}
