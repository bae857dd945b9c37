package wal

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/connectraft/connect/internal/vfs"
)

// resume makes the log ready for appends.
//
// After a clean close the log continues in its newest segment, if that file is intact. Otherwise resume starts
// a new segment and copies into it the frames after the last offset that is known to be synced. Syncing them in
// place would not do: after a failed sync of an earlier process, the kernel may consider those pages clean. The
// new header records where the old segment ends, so the copied frames and a torn write after them are never
// read again. The whole step takes effect when its single write is durable.
//
// The directory is synced first. A killed process may have left file names that are not durable yet, and the
// log is about to write to those files and remove others.
func (r *recovery) resume() error {
	l := r.log
	if err := l.o.FS.SyncDir(l.o.Dir); err != nil {
		return fmt.Errorf("wal: fsync %s: %w", l.o.Dir, err)
	}
	l.sequence = max(r.sequence, 1)
	if r.super != nil {
		l.sequence = max(l.sequence, r.super.sequence)
	}
	if l.identity == (Identity{}) {
		if err := r.createLog(); err != nil {
			return err
		}
	}
	for _, f := range r.chain {
		f.end = f.sealedEnd
		l.segs.list = append(l.segs.list, f.segment)
	}
	r.nextID = r.unusedID()
	if r.canAppendInPlace() {
		l.active = r.chain[len(r.chain)-1].segment
		l.active.end, l.durable = r.end, r.end
	} else if err := r.startSegment(); err != nil {
		l.segs.list = nil
		return err
	}
	l.countLiveBytes()
	r.handOverFiles()
	return r.finishOpen()
}

// canAppendInPlace reports whether the log can continue in its newest segment. It cannot if the file is shorter
// than its header says, even if all frames are there: after the next crash, recovery would take the short file
// as a sign of a lost end.
func (r *recovery) canAppendInPlace() bool {
	if len(r.replay.regions) > 0 || r.skippedToSnapshot || !r.endsAtCleanClose() {
		return false
	}
	f := r.chain[len(r.chain)-1]
	return f.scan.size >= f.declaredSize
}

// endsAtCleanClose reports whether the superblock is from a clean close and the log ends exactly where it says.
func (r *recovery) endsAtCleanClose() bool {
	if r.super == nil || !r.super.clean || len(r.chain) == 0 {
		return false
	}
	f := r.chain[len(r.chain)-1]
	return f.hasHeader && r.super.segment == f.id && r.super.durable == r.end &&
		r.super.sequence == r.sequence && !r.headersAfterEnd
}

// startSegment activates a new segment after the chain, and copies the tail that may not be durable into it.
func (r *recovery) startSegment() error {
	l := r.log
	previous, tail := r.choosePredecessor()
	moved, err := l.framesToMove(tail)
	if err != nil {
		return err
	}
	need := int64(sectorBytes)
	for i := range moved {
		need += frameBytesOf(&moved[i].header, &moved[i].source)
	}
	size := l.segmentSize(need)
	s, err := r.newSegment(size)
	if errors.Is(err, vfs.ErrNoSpace) {
		var dropped bool
		if dropped, err = removeBallast(l.o.FS, l.o.Dir); dropped {
			s, err = r.newSegment(size)
		} else if err == nil {
			err = vfs.ErrNoSpace
		}
	}
	if err != nil {
		return wrapDiskFull(fmt.Errorf("wal: start a new segment: %w", err))
	}
	if err := r.writePreamble(s, previous, tail, moved); err != nil {
		return wrapDiskFull(errors.Join(err, s.release()))
	}
	return nil
}

// choosePredecessor returns the segment that the new one will follow (nil if none), and the offset from which
// frames have to be copied. The newest segment is replaced entirely if none of it is known to be durable. It is
// also replaced if it holds only its preamble; otherwise a crash loop would fill the disk with such segments.
func (r *recovery) choosePredecessor() (*segmentFile, segmentTail) {
	n := len(r.chain)
	if n == 0 {
		return nil, segmentTail{}
	}
	f := r.chain[n-1]
	if r.durable > 0 && (r.end > f.preambleEnd || len(r.replay.regions) > 0) {
		return f, segmentTail{segment: f.segment, offset: r.durable}
	}
	r.obsolete = append(r.obsolete, f)
	r.chain = r.chain[:n-1]
	if n == 1 {
		return nil, segmentTail{segment: f.segment}
	}
	return r.chain[n-2], segmentTail{segment: f.segment}
}

// writePreamble writes and syncs the preamble of a new segment, and points the index at the copied entries.
func (r *recovery) writePreamble(s *segment, previous *segmentFile, tail segmentTail,
	frames []stagedFrame) error {
	l := r.log
	l.round++
	id, end := uint64(0), int64(0)
	if previous != nil {
		id, end = previous.id, previous.sealedEnd
		if previous.segment == tail.segment {
			end = tail.offset
		}
	}
	l.sequence = l.putPreambleFrames(s, id, end, frames)
	s.end = int64(l.buf.size())
	l.padToBlock(0, s.end, s.size)
	if _, err := s.file.WriteVectorAt(l.buf.vector(), 0); err != nil {
		return fmt.Errorf("wal: write segment %d: %w", s.id, err)
	}
	if err := s.file.SyncData(); err != nil {
		return fmt.Errorf("wal: fsync segment %d: %w", s.id, err)
	}
	l.buf.reset()
	for i := range frames {
		relocate(&frames[i], s)
	}
	if previous == nil {
		l.segs.list = nil
	} else {
		l.segs.list = l.segs.list[:len(r.chain)]
		previous.end = end
	}
	l.segs.list = append(l.segs.list, s)
	l.active, l.durable = s, s.end
	r.nextID = max(r.nextID, s.id+1)
	l.o.Logger.Info("started a new WAL segment", "segment", s.id, "previous", id, "end", end)
	return nil
}

// newSegment returns an empty segment of at least size bytes.
func (r *recovery) newSegment(size int64) (*segment, error) {
	l := r.log
	if len(r.spares) == 0 {
		return createSegment(l.o.FS, l.o.Dir, r.nextID, size, fillByWriting, nil)
	}
	s := r.spares[0].segment
	if s.size < size {
		if err := growSegment(s, size); err != nil {
			return nil, err
		}
	}
	r.spares[0].handedOver, r.spares = true, r.spares[1:]
	return s, nil
}

// unusedID returns a segment id above every id that was ever in use.
func (r *recovery) unusedID() uint64 {
	id := uint64(1)
	if r.super != nil {
		id = r.super.segment + 1
	}
	if n := len(r.files); n > 0 {
		id = max(id, r.files[n-1].id+1)
	}
	return id
}

// countLiveBytes adds up the live entries of each group and of each segment.
func (l *Log) countLiveBytes() {
	for _, g := range l.sortedGroups() {
		for i, bytes := range g.index.bytesByOrigin() {
			if o := g.index.origins[i]; o.segment != 0 && bytes > 0 {
				g.bytes.Add(bytes)
				findSegment(l.segs.list, uint64(o.segment)).live.Add(bytes)
			}
		}
	}
}

// handOverFiles passes the chain to the log and the spares to the worker, and starts the worker.
func (r *recovery) handOverFiles() {
	var spares []*segment
	for _, f := range r.chain {
		f.handedOver = true
	}
	for _, f := range r.spares {
		f.handedOver = true
		spares = append(spares, f.segment)
	}
	r.log.worker.start(spares, r.nextID)
}

// finishOpen removes obsolete files, updates the superblock and requests the next segment.
func (r *recovery) finishOpen() error {
	l := r.log
	if err := r.closeUnusedFiles(); err != nil {
		return err
	}
	for _, name := range r.temps {
		if err := removeFile(l.o.FS, l.o.Dir, name); err != nil {
			return err
		}
	}
	for _, f := range r.obsolete {
		if err := removeFile(l.o.FS, l.o.Dir, segmentName(f.id)); err != nil {
			return err
		}
	}
	if err := l.super.create(l.o.FS, l.o.Dir); err != nil {
		return err
	}
	l.resetStaged()
	l.retireDeadSegments()
	if r.super != nil && r.super.clean {
		// The clean flag must be gone before the first append.
		if err := l.writeSuperblock(false); err != nil {
			return err
		}
	}
	if err := l.freeSparseSegments(); err != nil {
		return err
	}
	if l.super.sequence != l.sequence {
		l.worker.requestSuperblock(l.nextSuperblock(false))
	}
	l.worker.requestSegment()
	return nil
}

// sparseSegmentsKept is how many segments Open keeps, however few live entries they have.
const sparseSegmentsKept = 4

// freeSparseSegments frees old segments with few live entries. Each start after a kill leaves such a segment,
// and they would pile up in a log that is not compacted.
func (l *Log) freeSparseSegments() error {
	for n := 0; n != len(l.segs.list) && len(l.segs.list) > sparseSegmentsKept; {
		n = len(l.segs.list)
		if err := l.freeSegments(); err != nil {
			return err
		}
	}
	return l.syncActive()
}

// createLog gives a new log its identity. It writes the superblock before any segment, so the incarnation
// survives a crash from then on.
func (r *recovery) createLog() error {
	l := r.log
	l.identity = l.o.Identity
	if l.identity.Incarnation == 0 {
		var b [8]byte
		if _, err := io.ReadFull(l.o.Rand, b[:]); err != nil {
			return fmt.Errorf("wal: generate incarnation ID: %w", err)
		}
		l.identity.Incarnation = binary.LittleEndian.Uint64(b[:]) | 1
	}
	if err := l.super.create(l.o.FS, l.o.Dir); err != nil {
		return err
	}
	l.metadata, l.hasSuperblock = l.o.Metadata, true
	if err := l.super.reserve(superblockSize(0, l.metadata)); err != nil {
		return wrapDiskFull(err)
	}
	s := superblock{counter: 1, identity: l.identity, sequence: 1, metadata: l.metadata}
	l.super.counter = 1
	if err := l.super.write(s.encode()); err != nil {
		return fmt.Errorf("wal: %w", err)
	}
	return nil
}

// wrapDiskFull makes an out-of-space error match ErrDiskFull.
func wrapDiskFull(err error) error {
	if errors.Is(err, vfs.ErrNoSpace) {
		return fmt.Errorf("%w: %w", ErrDiskFull, err)
	}
	return err
}
