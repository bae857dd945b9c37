package wal

import (
	"errors"
	"fmt"

	"github.com/connectraft/connect/internal/system/vfs"
)

// Append writes the updates, in order, with a single write. If sync is true, everything appended so far is durable when
// Append returns; updates may be empty to request only the fsync. The updates become visible through [Group] just
// before Append returns.
//
// A synchronous append normally takes one fsync. It takes two if an earlier append wrote entries, a snapshot, a term or
// a vote without an fsync.
//
// [ErrInvalid] and [ErrDiskFull] leave the log unchanged. After an I/O error, the updates may or may not be on disk,
// and all later writes fail with [ErrPoisoned].
func (l *Log) Append(updates []Update, sync bool) error {
	l.writeMu.Lock()
	defer l.writeMu.Unlock()
	if err := l.usable(); err != nil {
		return err
	}
	if err := l.reclaimIfFull(); err != nil {
		return err
	}

	// Validate each update and add one frame for it to l.staged. This does no I/O.
	l.resetStaged()
	for i := range updates {
		if err := l.stageUpdate(&updates[i]); err != nil {
			return err
		}
	}
	return l.flushStaged(sync)
}

// flushStaged writes the staged frames, fsyncs them if sync is true, and then makes them visible to readers.
func (l *Log) flushStaged(sync bool) error {
	defer l.stopIOClock(l.startIOClock())
	if sync && l.mustSync && len(l.staged) > 0 {
		// Rare: an earlier append was not fsynced. Writes that share an fsync reach the disk in any order, so
		// recovery would mistake corruption of the earlier write for a torn write, and discard both. With a
		// separate fsync, the new frames record that the earlier write is durable.
		if err := l.syncActive(); err != nil {
			return err
		}
	}

	rotated, err := l.writeStaged()
	if err != nil {
		return err
	}
	if sync {
		if err := l.syncActive(); err != nil {
			return err
		}
	} else {
		l.mustSync = l.mustSync || l.stagedMustSync()
	}

	// Update the in-memory hard state, entry index and entry cache of each group.
	for i := range l.staged {
		l.publish(&l.staged[i])
	}
	l.publishSequences()
	l.cache.evict()
	return l.afterAppend(rotated)
}

// writeStaged encodes and writes the staged frames. It rotates to the next segment if the active segment is full.
func (l *Log) writeStaged() (rotated bool, _ error) {
	need := int64(0)
	for i := range l.staged {
		f := &l.staged[i]
		n := frameBytesOf(&f.header, &f.source)
		if n > payloadBytesMax {
			return false, fmt.Errorf("%w: group %d: update of %d bytes exceeds the limit of %d",
				ErrInvalid, f.header.group, n, payloadBytesMax)
		}
		need += n
	}
	if need == 0 {
		return false, nil
	}
	need = alignUp(need, sectorBytes)
	if need > payloadBytesMax {
		return false, fmt.Errorf("%w: append of %d bytes exceeds the limit of %d", ErrInvalid, need,
			payloadBytesMax)
	}
	rotated, err := l.tryWrite(need)
	full := errors.Is(err, ErrDiskFull) && !errors.Is(err, vfs.ErrNoHandles)
	if full && !l.hasStagedCommands() {
		// Votes and compactions must succeed on a full disk, so delete the ballast file and retry.
		if l.releaseBallast() {
			return l.tryWrite(need)
		}
	}
	return rotated, err
}

// tryWrite makes one attempt to write the staged frames. need is their encoded size. It may be retried after
// ErrDiskFull.
func (l *Log) tryWrite(need int64) (rotated bool, _ error) {
	// Check for space first, so that a full disk leaves the log unchanged.
	if err := l.checkReserve(need); err != nil {
		return false, err
	}
	if err := l.reserveSuperblock(); err != nil {
		return false, err
	}
	target, at, sequence := l.active, l.active.end, l.sequence
	l.attempt++
	l.buf.reset()
	if at+need > target.size {
		// Rotate: fsync the active segment, and write the frames to the next one, after its header and checkpoints.
		next, err := l.reserveNext(need)
		if err != nil {
			return false, err
		}
		target, at, rotated = next, 0, true
		sequence = l.putPreamble(next, l.active.id, l.active.end)
	}
	l.encodeStaged(target, at, sequence)
	end := at + int64(l.buf.size())
	l.padToBlock(at, end, target.size)
	if err := l.writeBuffer(target, at); err != nil {
		return false, err
	}
	if rotated {
		l.switchSegment(target)
	}
	target.end = end
	l.sequence = l.staged[len(l.staged)-1].header.sequence + 1
	l.buf.reset()
	return rotated, nil
}

// encodeStaged numbers the staged frames and encodes them into l.buf. at is the offset in target where the buffer will
// be written.
func (l *Log) encodeStaged(target *segment, at int64, sequence uint64) {
	// Each header records the fsynced offset of its segment. Recovery uses it to distinguish a torn write from
	// corruption.
	durable := uint64(0)
	if target == l.active {
		durable = uint64(l.durable)
	}
	for i := range l.staged {
		f := &l.staged[i]
		t := l.encodingTip(f.group) // tracks the sequence number of the group's previous frame
		f.offset = at + int64(l.buf.size())
		f.header.durable = durable
		f.header.sequence, f.header.previous = sequence, t.sequence
		t.sequence = sequence
		sequence++
		putFrame(&l.buf, &f.header, &f.source, target.salt, at)
	}
	l.buf.pad(0, sectorBytes)
}

// blockBytes is the unit in which most file systems read and write.
const blockBytes = 4 << 10

// padToBlock pads the write [at, end) with zeros to the end of its last block, if it is the first write to that block.
// For a partial block the kernel would first have to read the rest, which is seldom cached if the segment was
// preallocated long ago.
func (l *Log) padToBlock(at, end, size int64) {
	block := end &^ (blockBytes - 1)
	if block >= at && block < end && block+blockBytes <= size {
		l.buf.pad(int(-at&(blockBytes-1)), blockBytes)
	}
}

// writeBuffer writes the buffer to a segment. If the disk is full and nothing was written, the log is unchanged. Any
// other failure makes the log unusable (ErrPoisoned).
func (l *Log) writeBuffer(target *segment, at int64) error {
	n, err := target.file.WriteVectorAt(l.buf.vector(), at)
	switch {
	case err == nil:
		return nil
	case n == 0 && errors.Is(err, vfs.ErrNoSpace):
		return fmt.Errorf("%w: write segment %d: %w", ErrDiskFull, target.id, err)
	}
	return l.poison(fmt.Errorf("write segment %d at offset %d: %w", target.id, at, err))
}

// syncActive makes all written frames durable.
func (l *Log) syncActive() error {
	if l.durable == l.active.end {
		return nil
	}
	defer l.stopIOClock(l.startIOClock())
	start := l.o.Now()
	err := l.active.file.SyncData()
	l.syncs.Add(1)
	l.syncNanos.Add(int64(l.o.Now().Sub(start)))
	if err != nil {
		return l.poison(fmt.Errorf("fsync segment %d: %w", l.active.id, err))
	}
	l.durable, l.mustSync = l.active.end, false
	return nil
}

// stagedMustSync is the equivalent of raft.MustSync for the staged frames. It is false if they contain only commit
// indexes and compactions, which are safe to lose.
func (l *Log) stagedMustSync() bool {
	for i := range l.staged {
		f := &l.staged[i]
		now, before := f.header.state, f.group.state
		if len(f.source.entries) > 0 || f.mark != nil || now.Term != before.Term || now.Vote != before.Vote {
			return true
		}
	}
	return false
}

// afterAppend frees the segments without live entries and updates the superblock if it is due.
func (l *Log) afterAppend(rotated bool) error {
	l.retireDeadSegments()
	if err := l.refreshSuperblock(rotated); err != nil {
		return err
	}
	if rotated {
		// Copy the remaining live entries out of the oldest segment, so that it can be freed. This must follow
		// refreshSuperblock, which the unsynced copies would delay.
		if err := l.unpinOldest(); err != nil {
			return err
		}
	}
	l.scheduleIdleSuperblock()
	return nil
}

// startIOClock sets the time that SyncStarted returns, unless an outer call has set it. Pass the result to
// stopIOClock.
func (l *Log) startIOClock() bool {
	// Add 1 because 0 means that no I/O is in progress.
	return l.syncStarted.Load() == 0 && l.syncStarted.CompareAndSwap(0, int64(l.o.Now().Sub(l.opened))+1)
}

func (l *Log) stopIOClock(started bool) {
	if started {
		l.syncStarted.Store(0)
	}
}
