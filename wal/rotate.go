package wal

import (
	"errors"
	"fmt"
	"math"

	"github.com/connectraft/connect/internal/system/vfs"
)

// reserveNext returns a prepared segment with room for its preamble and need more bytes. It first syncs the
// active segment, so a frame in any segment proves that all older segments were synced. The segment stays in
// l.next, and the log is unchanged, until switchSegment.
func (l *Log) reserveNext(need int64) (*segment, error) {
	if err := l.syncActive(); err != nil {
		return nil, err
	}
	size := l.segmentSize(need)
	if l.next == nil {
		next, err := l.worker.awaitPrepared()
		if err != nil {
			return nil, l.allocationError(fmt.Errorf("wal: rotate: %w", err))
		}
		l.next = next
	}
	if l.next.id > math.MaxUint32 {
		return nil, l.poison(fmt.Errorf("segment ID %d exceeds the limit of the WAL format", l.next.id))
	}
	if l.next.size < size {
		if err := growSegment(l.next, size); err != nil {
			return nil, l.allocationError(fmt.Errorf("wal: grow segment %d: %w", l.next.id, err))
		}
	}
	return l.next, nil
}

// A preamble takes at most 1/preambleShare of its segment. Otherwise a log with very many groups would
// write mostly checkpoints.
const preambleShare = 4

// segmentSize returns the size for a segment that must hold need bytes besides its header and checkpoints.
func (l *Log) segmentSize(need int64) int64 {
	head := l.checkpointBytes()
	return max(l.o.SegmentBytes, alignUp(max(head*preambleShare, head+need), growAlignBytes))
}

// A segment that is larger than Options.SegmentBytes has a multiple of growAlignBytes.
const growAlignBytes = 4 << 10

// growSegment makes a prepared segment larger.
func growSegment(s *segment, size int64) error {
	if err := s.file.Preallocate(size); err != nil {
		return err
	}
	if err := writeZeros(s.file, s.size, size, nil); err != nil {
		return err
	}
	s.size = size
	return nil
}

// allocationError classifies a failure to get space for a segment or superblock. The log is unchanged, so a
// full disk or a lack of file handles can be retried. Any other error poisons the log.
func (l *Log) allocationError(err error) error {
	switch {
	case errors.Is(err, vfs.ErrNoSpace):
		return fmt.Errorf("%w: %w", ErrDiskFull, err)
	case errors.Is(err, vfs.ErrNoHandles):
		return &handlesError{err: err}
	}
	return l.poison(err)
}

// checkpointBytes is the size of a segment's header and a checkpoint of each group, filled up to a
// whole sector.
func (l *Log) checkpointBytes() int64 {
	n := int64(sectorBytes)
	for _, g := range l.sortedGroups() {
		if g.sequence != 0 {
			f := checkpointOf(g, g.index.last)
			n += frameBytesOf(&f.header, &f.source)
		}
	}
	return alignUp(n, sectorBytes)
}

// checkpointOf returns a checkpoint of a group as if its log ended at last.
func checkpointOf(g *Group, last uint64) stagedFrame {
	f := stagedFrame{group: g, header: header{
		kind: frameCheckpoint, group: g.id, state: g.state, first: last + 1,
		priorTerm: g.termAt(last), base: g.mark.Index, baseTerm: g.mark.Term,
	}}
	if g.mark.ConfState != nil {
		f.header.flags |= flagConf
		f.source.conf = g.conf
	}
	f.repeatFence()
	return f
}

// putPreamble replaces the buffer's content with the preamble of s, which follows segment previous. It
// returns the sequence of the next frame.
func (l *Log) putPreamble(s *segment, previous uint64, previousEnd int64) uint64 {
	var frames []stagedFrame
	for _, g := range l.sortedGroups() {
		if g.sequence != 0 {
			frames = append(frames, checkpointOf(g, g.index.last))
		}
	}
	return l.putPreambleFrames(s, previous, previousEnd, frames)
}

func (l *Log) putPreambleFrames(s *segment, previous uint64, previousEnd int64,
	frames []stagedFrame) uint64 {
	s.previous, s.previousEnd = previous, previousEnd
	s.identity, s.firstSequence = l.identity, l.sequence
	s.salt = saltOf(l.identity.Incarnation, s.id)
	sequence := l.sequence
	l.buf.reset()
	l.buf.put(zeros[:])
	for i := range frames {
		f := &frames[i]
		t := l.encodingTip(f.group)
		f.offset = int64(l.buf.size())
		f.header.sequence, f.header.previous = sequence, t.sequence
		t.sequence = sequence
		sequence++
		putFrame(&l.buf, &f.header, &f.source, s.salt, 0)
	}
	l.buf.pad(0, sectorBytes)
	s.preambleEnd, s.sequenceAfterPreamble = int64(l.buf.size()), sequence
	s.put(l.buf.encoded)
	return sequence
}

// switchSegment makes next the active segment. The caller has written its preamble.
func (l *Log) switchSegment(next *segment) {
	l.segs.Lock()
	l.segs.list = append(l.segs.list, next)
	l.segs.Unlock()
	for _, g := range l.sortedGroups() {
		if g.tip.round == l.round && g.tip.sequence != 0 {
			l.publishSequence(g)
		}
	}
	l.active, l.next = next, nil
	l.durable = 0
	l.rotations.Add(1)
	now := l.o.Now()
	l.worker.onRotation(now.Sub(l.rotatedAt))
	l.rotatedAt = now
	l.o.Logger.Debug("segment activated", "segment", next.id)
}
