package wal

import (
	"errors"
	"fmt"

	"github.com/connectraft/connect/internal/vfs"
)

// Append writes updates in order as one write. With sync, it makes everything appended so far durable before it
// returns; without updates it only syncs. The updates become visible through Group just before Append returns.
//
// An append normally costs one fsync. If earlier appends have left entries, a mark, a term or a vote unsynced,
// an append with updates and sync first syncs those, so that later corruption of them is not mistaken for a torn
// write.
//
// ErrInvalid and ErrDiskFull leave the log unchanged. Any other error poisons it: the updates may or may not be
// on disk, and every later call returns the same error.
func (l *Log) Append(updates []Update, sync bool) error {
	l.writeMu.Lock()
	defer l.writeMu.Unlock()
	if err := l.usable(); err != nil {
		return err
	}
	if l.o.Inline && l.Full() {
		l.worker.requestSegment() // an inline log has no retry timer
	}
	l.resetStaged()
	for i := range updates {
		if err := l.stageUpdate(&updates[i]); err != nil {
			return err
		}
	}
	return l.flushStaged(sync)
}

// flushStaged writes the staged frames, syncs them if asked to, makes them visible and does the housekeeping.
func (l *Log) flushStaged(sync bool) error {
	defer l.stopIOClock(l.startIOClock())
	if sync && l.mustSync && len(l.staged) > 0 {
		// Writes that share a sync reach the disk in any order. Later damage to the earlier write would look
		// like a crash during that sync, and recovery would drop both writes. Syncing first lets the staged
		// frames record the earlier write as durable.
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
	for i := range l.staged {
		l.publish(&l.staged[i])
	}
	l.publishSequences()
	l.cache.evict()
	return l.afterAppend(rotated)
}

// writeStaged encodes and writes the staged frames. It rotates to the next segment if the active one has no
// room.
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
	if need = alignUp(need, sectorBytes); need > payloadBytesMax {
		return false, fmt.Errorf("%w: append of %d bytes exceeds the limit of %d", ErrInvalid, need,
			payloadBytesMax)
	}
	rotated, err := l.tryWrite(need)
	full := errors.Is(err, ErrDiskFull) && !errors.Is(err, vfs.ErrNoHandles)
	if full && !l.hasStagedCommands() && l.releaseBallast() {
		rotated, err = l.tryWrite(need)
	}
	return rotated, err
}

// tryWrite is one attempt of writeStaged, for frames of need bytes. It may be retried after ErrDiskFull.
func (l *Log) tryWrite(need int64) (rotated bool, _ error) {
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

// encodeStaged appends the staged frames to the buffer, which will be written at offset at of target.
func (l *Log) encodeStaged(target *segment, at int64, sequence uint64) {
	durable := uint64(0)
	if target == l.active {
		durable = uint64(l.durable)
	}
	for i := range l.staged {
		f := &l.staged[i]
		t := l.encodingTip(f.group)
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

// padToBlock pads the write [at, end) with zeros to the end of its last block, if it is the first write to that
// block. For a partial block the kernel would first have to read the rest, which is seldom cached if the
// segment was prepared long ago.
func (l *Log) padToBlock(at, end, size int64) {
	block := end &^ (blockBytes - 1)
	if block >= at && block < end && block+blockBytes <= size {
		l.buf.pad(int(-at&(blockBytes-1)), blockBytes)
	}
}

// writeBuffer writes the buffer to a segment. If the disk is full and nothing was written, the log is
// unchanged. Any other failure poisons it.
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

// stagedMustSync reports whether the staged frames hold more than commit indexes and compactions, which a group
// can afford to lose.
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

// afterAppend does the housekeeping after a write: it frees segments and refreshes the superblock.
func (l *Log) afterAppend(rotated bool) error {
	l.retireDeadSegments()
	if err := l.refreshSuperblock(rotated); err != nil {
		return err
	}
	if rotated { // last, because its unsynced write would delay the superblock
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
	return l.syncStarted.Load() == 0 && l.syncStarted.CompareAndSwap(0, int64(l.o.Now().Sub(l.opened))+1)
}

func (l *Log) stopIOClock(began bool) {
	if began {
		l.syncStarted.Store(0)
	}
}
