package wal

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// observe counts and visits a frame before it is replayed.
func (n *inspection) observe(h *header, payload []byte, locations []location, s *segment,
	offset int64) error {
	var own *lostRegion
	if payload == nil {
		own = n.replay.lastRegion()
		n.damagedFrames[own] = *h
	}
	if err := n.visitRegions(own); err != nil {
		return err
	}
	counted := n.segments[s.id]
	if counted == nil {
		counted = &SegmentReport{}
		n.segments[s.id] = counted
	}
	counted.End = offset + h.frameBytes()
	if own == nil {
		counted.Frames++
		n.report.Frames++
		n.report.Entries += uint64(h.entries)
	}
	if n.visit == nil {
		return nil
	}
	f := frameOf(h, segmentName(s.id), offset)
	if own != nil {
		if gone, err := n.fileGone(own); gone || err != nil {
			return err
		}
		f.Condition, f.Problem = FrameCorrupt, own.describe()
	} else {
		f.Entries = entriesIn(h, payload, locations, offset)
	}
	return n.visit(&f)
}

func (r *lostRegion) describe() string {
	return fmt.Sprintf("expected %s, found %s", r.expected, r.found)
}

// visitRegions visits the lost regions that were found since the last call. It skips own, the region of a
// damaged frame that observe visits itself.
func (n *inspection) visitRegions(own *lostRegion) error {
	for ; n.regionsVisited < len(n.replay.regions); n.regionsVisited++ {
		r := n.replay.regions[n.regionsVisited]
		if r == own || n.visit == nil {
			continue
		}
		gone, err := n.fileGone(r)
		if err != nil {
			return err
		}
		if gone {
			continue
		}
		err = n.visit(&Frame{File: r.file, Offset: r.offset, Sequence: r.firstLost,
			Condition: FrameCorrupt, Problem: r.describe()})
		if err != nil {
			return err
		}
	}
	return nil
}

// fileGone reports whether the file of a region no longer exists. A running log renames a segment before it
// recycles it, so the bytes that were read there may belong to another segment.
func (n *inspection) fileGone(r *lostRegion) (bool, error) {
	f, err := n.log.o.FS.OpenFile(filepath.Join(n.log.o.Dir, r.file), os.O_RDONLY)
	if errors.Is(err, fs.ErrNotExist) {
		return true, nil
	}
	if err != nil {
		return false, fmt.Errorf("wal: %w", err)
	}
	return false, f.Close()
}

// frameOf describes a frame by its header.
func frameOf(h *header, file string, offset int64) Frame {
	f := Frame{File: file, Offset: offset, Length: h.frameBytes(), Sequence: h.sequence,
		Kind: h.kindName(), Group: h.group, Term: h.state.Term, Vote: h.state.Vote,
		Commit: h.state.Commit, Base: h.base, BaseTerm: h.baseTerm, Condition: FrameIntact}
	if h.entries > 0 {
		f.FirstIndex, f.LastIndex = h.first, h.last()
	}
	return f
}

func (h *header) kindName() string {
	switch h.kind {
	case frameAppend:
		if h.has(flagMark) {
			return "mark"
		}
		return "append"
	case frameCompact:
		return "compact"
	case frameRemove:
		return "remove"
	case frameCheckpoint:
		return "checkpoint"
	case frameFill:
		return "fill"
	case frameFence:
		if h.has(flagFence) {
			return "fence"
		}
		return "unfence"
	}
	return fmt.Sprintf("kind %d", h.kind)
}

// entriesIn returns the entries of a verified payload.
func entriesIn(h *header, payload []byte, locations []location, offset int64) []FrameEntry {
	entries := make([]FrameEntry, len(locations))
	for i, p := range locations {
		at := int64(p.offset) - offset - frameHeaderBytes + entryHeaderBytes
		entries[i] = FrameEntry{Index: h.first + uint64(i), Term: p.term, Type: wordType(p.word),
			Data: payload[at : at+int64(wordBytes(p.word))]}
	}
	return entries
}

// findTorn reports a torn write after the end of the log. After a clean close there is none: any bytes there
// are old content of a recycled file.
func (n *inspection) findTorn() error {
	if len(n.chain) == 0 || n.canAppendInPlace() {
		return nil
	}
	f, at := n.chain[len(n.chain)-1], int64(sectorBytes)
	if counted := n.segments[f.id]; counted != nil {
		at = counted.End
	}
	if next := alignUp(at, sectorBytes); next != at {
		zero, err := f.scan.isZero(at, next)
		if err != nil {
			return err
		}
		if zero {
			at = next
		}
	}
	zero, err := f.scan.isZero(at, f.scan.size)
	if zero || err != nil {
		return err
	}
	status, h, _, err := f.scan.readFrame(at)
	if err != nil || status == frameValid && h.sequence == n.sequence {
		return err // a frame that was written since
	}
	torn := &Frame{File: segmentName(f.id), Offset: at, Condition: FrameTorn}
	if status != frameNone {
		*torn = frameOf(&h, torn.File, at)
		torn.Condition = FrameTorn
	}
	torn.Problem = "incomplete write after the end of the log"
	n.report.Torn = torn
	if n.visit == nil {
		return nil
	}
	return n.visit(torn)
}
