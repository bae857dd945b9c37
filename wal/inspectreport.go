package wal

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"
)

// Conditions of a [Frame].
const (
	// FrameIntact: every checksum matches.
	FrameIntact = "whole"
	// FrameCorrupt: it was durable once and does not verify.
	FrameCorrupt = "damaged"
	// FrameTorn: it lies after the end of the log and nothing records it as durable. It is a write in progress
	// or one that a crash has torn, and is not corruption.
	FrameTorn = "torn"
)

// Frame describes one frame, or one lost region, for [Inspect].
type Frame struct {
	File   string `json:"file"`
	Offset int64  `json:"offset"`
	// Length is 0 where no header can be read, and so are the fields that come from it.
	Length   int64  `json:"length"`
	Sequence uint64 `json:"sequence"`
	// Kind is append, mark (an append that restarts the log at a snapshot), compact, remove, checkpoint,
	// fill, fence or unfence; empty where no header can be read.
	Kind  string `json:"kind"`
	Group uint64 `json:"group"`
	// FirstIndex to LastIndex are the entries in the frame; both are 0 if there are none.
	FirstIndex uint64 `json:"first_index"`
	LastIndex  uint64 `json:"last_index"`
	// Term, Vote and Commit are the hard state after the frame. Base and BaseTerm identify the entry before the
	// group's first one.
	Term     uint64 `json:"term"`
	Vote     uint64 `json:"vote"`
	Commit   uint64 `json:"commit"`
	Base     uint64 `json:"base"`
	BaseTerm uint64 `json:"base_term"`
	// Condition is FrameIntact, FrameCorrupt or FrameTorn, and Problem says more about the latter two.
	Condition string `json:"condition"`
	Problem   string `json:"problem,omitempty"`
	// Entries are only there if the frame is intact.
	Entries []FrameEntry `json:"-"`
}

// FrameEntry is one entry of a frame. Data is valid until Visit returns.
type FrameEntry struct {
	Index, Term uint64
	Type        raftpb.EntryType
	Data        []byte
}

// Report is what [Inspect] found.
type Report struct {
	ClusterID   string `json:"cluster"`
	NodeID      uint64 `json:"node"`
	Incarnation uint64 `json:"incarnation"`
	// Frames and Entries count the intact frames and their entries. ReadBytes is how much was read.
	Frames    uint64 `json:"frames"`
	Entries   uint64 `json:"entries"`
	ReadBytes int64  `json:"read_bytes"`
	// DiskBytes is the size of all segments, and LiveBytes that of the entries that groups still have.
	DiskBytes int64 `json:"disk_bytes"`
	LiveBytes int64 `json:"live_bytes"`
	// NextSequence is the sequence that the next frame will get.
	NextSequence uint64          `json:"next_sequence"`
	Segments     []SegmentReport `json:"segments"`
	Groups       []GroupReport   `json:"groups"`
	// Floor is the newest superblock, nil if none is valid.
	Floor *SuperblockReport `json:"floor"`
	// Damage has one element for each run of entries that a group lost. It is empty if and only
	// if Open would take the log without Options.Repair.
	Damage []*CorruptionError `json:"damage"`
	// BadPlaces are all regions that were durable and do not verify, including the harmless ones.
	BadPlaces []CorruptRegion `json:"bad_places"`
	// Torn is the first frame after the end that is not zero, nil if there is none.
	Torn *Frame `json:"torn"`
}

// SegmentReport is one segment file.
type SegmentReport struct {
	File string `json:"file"`
	// Use is sealed, active, prepared (not in use yet) or unused (the next Open removes it).
	Use       string `json:"use"`
	Bytes     int64  `json:"bytes"`
	LiveBytes int64  `json:"live_bytes"`
	// Frames counts those that are intact, and End is where the last frame ends.
	Frames uint64 `json:"frames"`
	End    int64  `json:"end"`
}

// GroupReport is one raft group. A group with a hole ends before the hole.
type GroupReport struct {
	Group      uint64 `json:"group"`
	FirstIndex uint64 `json:"first_index"`
	LastIndex  uint64 `json:"last_index"`
	Term       uint64 `json:"term"`
	Vote       uint64 `json:"vote"`
	Commit     uint64 `json:"commit"`
	Bytes      int64  `json:"bytes"`
	// Floor is the last index that the superblock knows to have been durable, 0 if it does not
	// list the group.
	Floor  uint64 `json:"floor"`
	Fenced bool   `json:"fenced"`
}

// SuperblockReport is the newest superblock: everything before Offset in File, and every frame below NextSequence,
// was durable.
type SuperblockReport struct {
	Counter      uint64 `json:"counter"`
	File         string `json:"file"`
	Offset       int64  `json:"offset"`
	NextSequence uint64 `json:"next_sequence"`
	// Clean says that the log was closed and nothing was written since.
	Clean bool `json:"clean"`
}

// CorruptRegion is a part of a file that was durable and does not verify.
type CorruptRegion struct {
	File     string `json:"file"`
	Offset   int64  `json:"offset"`
	Expected string `json:"expected"`
	Found    string `json:"found"`
	// Group and the index range are known if the header of the frame is intact; otherwise they
	// are 0, and every group may have lost something here.
	Group      uint64 `json:"group"`
	FirstIndex uint64 `json:"first_index"`
	LastIndex  uint64 `json:"last_index"`
	// Harmless says that no group lost anything here: a later frame repeats the content, or no group needs it
	// any more.
	Harmless bool `json:"harmless"`
}

// noFindings says that not even a harmless bad place was found.
func (r *Report) noFindings() bool { return len(r.Damage)+len(r.BadPlaces) == 0 }

// Intact reports whether no group has lost data.
func (r *Report) Intact() bool { return len(r.Damage) == 0 }

// sameAs says whether two passes found the same.
func (r *Report) sameAs(other *Report) bool {
	return slices.EqualFunc(r.Damage, other.Damage, sameCorruption) &&
		slices.Equal(r.BadPlaces, other.BadPlaces)
}

// keepConfirmed drops what another pass has not found.
func (r *Report) keepConfirmed(other *Report) {
	r.Damage = slices.DeleteFunc(r.Damage, func(d *CorruptionError) bool {
		return !slices.ContainsFunc(other.Damage, func(o *CorruptionError) bool { return sameCorruption(d, o) })
	})
	r.BadPlaces = slices.DeleteFunc(r.BadPlaces, func(b CorruptRegion) bool {
		return !slices.Contains(other.BadPlaces, b)
	})
}

// sameCorruption ignores the floor and the end of the hole, which change while the log is written.
func sameCorruption(a, b *CorruptionError) bool {
	return a.File == b.File && a.Offset == b.Offset && a.Group == b.Group &&
		a.FirstIndex == b.FirstIndex && a.Expected == b.Expected
}
