package wal

import (
	"fmt"

	"go.etcd.io/raft/v3/raftpb"
)

// segmentTail is the part of a segment from offset on. Its entries are to be moved.
type segmentTail struct {
	segment *segment
	offset  int64
}

// framesToMove returns the frames that replace tail in a new segment: a checkpoint of each group as if the
// entries in tail had not been appended, followed by those entries.
func (l *Log) framesToMove(tail segmentTail) ([]stagedFrame, error) {
	var checkpoints, moved []stagedFrame
	for _, g := range l.sortedGroups() {
		if g.sequence == 0 {
			continue
		}
		keep := g.index.last
		for keep > g.index.mark && tail.contains(g.index.at(keep)) {
			keep--
		}
		checkpoints = append(checkpoints, checkpointOf(g, keep))
		frames, err := l.moveGroup(g, tail, keep)
		if err != nil {
			return nil, err
		}
		moved = append(moved, frames...)
	}
	return append(checkpoints, moved...), nil
}

// contains reports whether an entry lies in the tail.
func (c segmentTail) contains(p location) bool {
	return !p.missing() && c.segment != nil && uint64(p.segment) == c.segment.id &&
		int64(p.offset) >= c.offset
}

// moveGroup returns frames with a group's entries in tail: fills for the entries up to keep, and one append for
// those after it.
func (l *Log) moveGroup(g *Group, tail segmentTail, keep uint64) ([]stagedFrame, error) {
	frames, err := l.moveRuns(g, tail, keep)
	if err != nil {
		return nil, err
	}
	if len(frames) > 0 && keep == g.index.last {
		frames = append(frames, lastIndexFrame(g))
	}
	if keep < g.index.last {
		f, err := l.moveRun(g, frameAppend, keep+1, g.index.last)
		if err != nil {
			return nil, err
		}
		f.repeatFence()
		frames = append(frames, f)
	}
	return frames, nil
}

// moveRuns returns a fill for each run of a group's entries in tail, up to index to.
func (l *Log) moveRuns(g *Group, tail segmentTail, to uint64) ([]stagedFrame, error) {
	var frames []stagedFrame
	for i := g.index.mark + 1; i <= to; i++ {
		if !tail.contains(g.index.at(i)) {
			continue
		}
		from := i
		for i < to && tail.contains(g.index.at(i+1)) {
			i++
		}
		f, err := l.moveRun(g, frameFill, from, i)
		if err != nil {
			return nil, err
		}
		frames = append(frames, f)
	}
	return frames, nil
}

// lastIndexFrame returns an empty append that records where the log of a group ends. It follows fills, which do
// not record that: without it, recovery might not notice a lost frame before a fill.
func lastIndexFrame(g *Group) stagedFrame {
	last := g.index.last
	f := stagedFrame{group: g, header: header{kind: frameAppend, group: g.id, state: g.state,
		first: last + 1, priorTerm: g.termAt(last), base: g.mark.Index, baseTerm: g.mark.Term}}
	f.repeatFence()
	return f
}

// moveRun reads the entries [from, to], including those after a hole, and returns a frame with them.
func (l *Log) moveRun(g *Group, kind frameType, from, to uint64) (stagedFrame, error) {
	entries, err := l.readEntries(g, from, to)
	if err != nil {
		return stagedFrame{}, err
	}
	f := stagedFrame{group: g, header: header{kind: kind, group: g.id, state: g.state,
		first: from, priorTerm: g.termAt(from - 1), base: g.mark.Index, baseTerm: g.mark.Term}}
	f.source.entries = entries
	return f, nil
}

func (l *Log) readEntries(g *Group, from, to uint64) ([]*raftpb.Entry, error) {
	r := l.readSpans(g.id, g.spansOf(from, to+1))
	if r.err == nil && r.gone {
		r.err = fmt.Errorf("wal: group %d: the segment with entries %d to %d was removed", g.id, from, to)
	}
	return r.entries, r.err
}

// relocate points the index at the entries of a frame that was written to s.
func relocate(f *stagedFrame, s *segment) {
	g := f.group
	g.sequence = g.tip.sequence
	at := f.offset + frameHeaderBytes + alignUp(int64(f.header.headBytes), frameAlign)
	for _, e := range f.source.entries {
		p := g.index.at(e.GetIndex())
		p.offset, p.segment = uint32(at), uint32(s.id)
		g.index.set(e.GetIndex(), p)
		at += p.size()
	}
}
