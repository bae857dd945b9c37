package wal

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/connectraft/connect/internal/system/vfs"
)

// resume makes the recovered log ready for appends. After a clean shutdown, appends continue in the newest segment.
// After a crash, they go to a new segment.
func (r *recovery) resume() error {
	l := r.log
	// The previous process may have crashed before its directory changes were durable.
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

// canAppendInPlace reports whether appends can continue in the newest segment, which requires a clean shutdown and no
// corruption. A truncated file is not reused even if all its frames are present, because recovery after the next crash
// would report its size as data loss.
func (r *recovery) canAppendInPlace() bool {
	if len(r.replay.regions) > 0 || r.skippedToSnapshot || !r.endsAtCleanClose() {
		return false
	}
	f := r.chain[len(r.chain)-1]
	return f.scan.size >= f.declaredSize
}

// endsAtCleanClose reports whether the log ends exactly at the position that a clean shutdown recorded in the
// superblock.
func (r *recovery) endsAtCleanClose() bool {
	if r.super == nil || !r.super.clean || len(r.chain) == 0 {
		return false
	}
	f := r.chain[len(r.chain)-1]
	return f.hasHeader && r.super.segment == f.id && r.super.durable == r.end &&
		r.super.sequence == r.sequence && !r.headersAfterEnd
}

// startSegment seals the newest segment at its last known fsynced offset and starts a new segment.
//
// Valid frames after that offset (the tail) are copied to the new segment. Fsyncing them in place would be unsafe: if
// an fsync failed in the previous process, the kernel may have marked their pages clean without writing them.
//
// The new segment's header records where the old segment ends, so the old tail and any torn write are never read again.
// The switch is atomic: it takes effect once the header and all copies are durable.
func (r *recovery) startSegment() error {
	l := r.log
	previous, tail := r.choosePredecessor()
	// moved contains a checkpoint of each group, followed by the entries read back from the tail.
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
		// Delete the ballast file to free space, and retry.
		var removed bool
		if removed, err = removeBallast(l.o.FS, l.o.Dir); removed {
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

// choosePredecessor returns the segment that will precede the new segment (nil if none), and the tail to copy.
func (r *recovery) choosePredecessor() (*segmentFile, segmentTail) {
	n := len(r.chain)
	if n == 0 {
		return nil, segmentTail{}
	}
	f := r.chain[n-1]
	hasContent := r.end > f.preambleEnd || len(r.replay.regions) > 0
	if r.durable > 0 && hasContent {
		return f, segmentTail{segment: f.segment, offset: r.durable}
	}

	// Replace the newest segment entirely: no part of it is known to be durable, or it has only a preamble. A crash
	// loop would otherwise fill the disk with such segments.
	r.obsolete = append(r.obsolete, f)
	r.chain = r.chain[:n-1]
	if n == 1 {
		return nil, segmentTail{segment: f.segment}
	}
	return r.chain[n-2], segmentTail{segment: f.segment}
}

// writePreamble writes and fsyncs the header and initial frames of the new segment s. It then points the index at the
// copied entries and makes s the active segment.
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
	r.spares[0].released, r.spares = true, r.spares[1:]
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
		f.released = true
	}
	for _, f := range r.spares {
		f.released = true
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
		// The clean-shutdown flag must be cleared before the first append.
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

// freeSparseSegments frees old segments with few live entries. Each restart after a crash leaves such a segment, and
// they would pile up in a log that is not compacted.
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
