package wal

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"
)

// Values of Frame.Condition.
const (
	// FrameIntact means that all checksums match.
	FrameIntact = "whole"
	// FrameCorrupt means that the frame had been fsynced but fails verification.
	FrameCorrupt = "damaged"
	// FrameTorn means that the frame belongs to an incomplete write after the end of the log. The write is still in
	// progress or was interrupted by a crash. This is not corruption.
	FrameTorn = "torn"
)

// Frame describes one log record, or one unreadable region, found by [Inspect].
type Frame struct {
	File   string `json:"file"`
	Offset int64  `json:"offset"`
	// Length is the size of the frame in bytes. If the header is unreadable, Length and the other header fields are 0.
	Length   int64  `json:"length"`
	Sequence uint64 `json:"sequence"`
	// Kind is "append", "mark" (an append that resets the log to a snapshot), "compact", "remove", "checkpoint", "fill"
	// (relocated or repaired entries), "fence" or "unfence". It is empty if the header is unreadable.
	Kind  string `json:"kind"`
	Group uint64 `json:"group"`
	// FirstIndex to LastIndex are the entries in the frame; both are 0 if there are none.
	FirstIndex uint64 `json:"first_index"`
	LastIndex  uint64 `json:"last_index"`
	// Term, Vote and Commit are the hard state after the frame. Base and BaseTerm are the index and term of the group's
	// last compacted entry.
	Term     uint64 `json:"term"`
	Vote     uint64 `json:"vote"`
	Commit   uint64 `json:"commit"`
	Base     uint64 `json:"base"`
	BaseTerm uint64 `json:"base_term"`
	// Condition is FrameIntact, FrameCorrupt or FrameTorn. Problem describes the defect, if any.
	Condition string `json:"condition"`
	Problem   string `json:"problem,omitempty"`
	// Entries is set only if the frame is intact.
	Entries []FrameEntry `json:"-"`
}

// FrameEntry is one entry of a frame. Data is valid until Visit returns.
type FrameEntry struct {
	Index, Term uint64
	Type        raftpb.EntryType
	Data        []byte
}

// Report is the result of [Inspect].
type Report struct {
	ClusterID   string `json:"cluster"`
	NodeID      uint64 `json:"node"`
	Incarnation uint64 `json:"incarnation"`
	// Frames and Entries count the intact frames and their entries. ReadBytes is how much was read.
	Frames    uint64 `json:"frames"`
	Entries   uint64 `json:"entries"`
	ReadBytes int64  `json:"read_bytes"`
	// DiskBytes is the size of all segments, and LiveBytes is the size of all live entries.
	DiskBytes int64 `json:"disk_bytes"`
	LiveBytes int64 `json:"live_bytes"`
	// NextSequence is the sequence number of the next frame.
	NextSequence uint64          `json:"next_sequence"`
	Segments     []SegmentReport `json:"segments"`
	Groups       []GroupReport   `json:"groups"`
	// Floor is the newest superblock, nil if none is valid.
	Floor *SuperblockReport `json:"floor"`
	// Damage has one element for each range of entries that a group lost. It is empty if and only if Open would accept
	// the log without Options.Repair.
	Damage []*CorruptionError `json:"damage"`
	// BadPlaces lists all corrupt regions, including those that caused no data loss.
	BadPlaces []CorruptRegion `json:"bad_places"`
	// Torn describes the incomplete write after the end of the log, or is nil if there is none.
	Torn *Frame `json:"torn"`
}

// SegmentReport is one segment file.
type SegmentReport struct {
	File string `json:"file"`
	// Use is "sealed", "active", "prepared" (preallocated for later use) or "unused" (the next Open removes the file).
	Use       string `json:"use"`
	Bytes     int64  `json:"bytes"`
	LiveBytes int64  `json:"live_bytes"`
	// Frames is the number of intact frames, and End is the offset at which the last frame ends.
	Frames uint64 `json:"frames"`
	End    int64  `json:"end"`
}

// GroupReport describes the log of one raft group. If the log has a gap, LastIndex is the last entry before the gap.
type GroupReport struct {
	Group      uint64 `json:"group"`
	FirstIndex uint64 `json:"first_index"`
	LastIndex  uint64 `json:"last_index"`
	Term       uint64 `json:"term"`
	Vote       uint64 `json:"vote"`
	Commit     uint64 `json:"commit"`
	Bytes      int64  `json:"bytes"`
	// Floor is the group's last durable index according to the superblock, or 0 if the superblock does not list the
	// group.
	Floor  uint64 `json:"floor"`
	Fenced bool   `json:"fenced"`
}

// SuperblockReport describes the newest superblock. When it was written, the log had been fsynced up to Offset in File,
// which includes all frames numbered below NextSequence.
type SuperblockReport struct {
	Counter      uint64 `json:"counter"`
	File         string `json:"file"`
	Offset       int64  `json:"offset"`
	NextSequence uint64 `json:"next_sequence"`
	// Clean is true if the log was closed and nothing was written since.
	Clean bool `json:"clean"`
}

// CorruptRegion is a part of a file that had been fsynced but fails verification.
type CorruptRegion struct {
	File     string `json:"file"`
	Offset   int64  `json:"offset"`
	Expected string `json:"expected"`
	Found    string `json:"found"`
	// Group and the index range are known if the header of the frame is intact; otherwise they are 0, and any group may
	// be affected.
	Group      uint64 `json:"group"`
	FirstIndex uint64 `json:"first_index"`
	LastIndex  uint64 `json:"last_index"`
	// Harmless is true if no data was lost, because the content is obsolete or is repeated in a later frame.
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
