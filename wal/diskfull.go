package wal

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/connectraft/connect/internal/system/vfs"
	"go.etcd.io/raft/v3/raftpb"
)

// The log handles a full disk in three stages. Each leaves room for the next.
//
//  1. The next segment cannot be prepared, for lack of space or of a file handle. Log.Full is true, and the
//     active segment still has room.
//  2. The active segment is down to its reserve. Appends with commands get ErrDiskFull. Other appends (votes,
//     commit indexes, configuration changes, marks) and compactions still succeed.
//  3. The active segment is full. An append without commands removes the ballast file and uses its space for a
//     segment. That does not help if file handles are lacking.
//
// The worker tries again after every removal of a segment, on every refused append and every fullRetry. Once it
// succeeds, the log accepts commands again and recreates the ballast.

const (
	ballastName = "ballast"
	// While the disk is full, commands leave 1/reserveShare of the active segment free.
	reserveShare = 16
	fullRetry    = time.Second
)

// Full reports whether the last attempt to preallocate a segment ran out of disk space or file descriptors. The caller
// should reject new proposals while Full is true. The log retries automatically.
func (l *Log) Full() bool {
	l.worker.mu.Lock()
	defer l.worker.mu.Unlock()
	return l.worker.fullLocked()
}

// reclaimIfFull frees a sparse segment, such as the one that a restart after a crash has sealed. Waiting for Compact could deadlock,
// because the caller may be unable to compact until it has logged a delete.
func (l *Log) reclaimIfFull() error {
	if !l.Full() {
		return nil
	}
	if l.o.Inline {
		l.worker.requestSegment() // there is no background goroutine to retry the preallocation
	}
	return l.freeSegments()
}

// fullLocked says that the last attempt to prepare a segment found no space, or no file handle.
func (w *worker) fullLocked() bool {
	return len(w.mu.prepared) == 0 &&
		(errors.Is(w.mu.prepareErr, vfs.ErrNoSpace) || errors.Is(w.mu.prepareErr, vfs.ErrNoHandles))
}

// scheduleRetryLocked arms the timer that requests a segment again while the disk is full. An inline log has no
// timer; every append retries instead.
func (w *worker) scheduleRetryLocked(full bool) {
	if w.mu.retryTimer != nil {
		w.mu.retryTimer.Stop()
		w.mu.retryTimer = nil
	}
	if !full || w.log.o.Inline || w.mu.stopping {
		return
	}
	w.mu.retryTimer = time.AfterFunc(fullRetry, func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		if w.fullLocked() && !w.mu.stopping {
			w.mu.wantOne = true
			w.mu.changed.Broadcast()
		}
	})
}

// isCommand reports whether an entry holds client commands, which can wait for space.
func isCommand(e *raftpb.Entry) bool {
	return e.GetType() == raftpb.EntryNormal && len(e.GetData()) > 0
}

// hasStagedCommands reports whether a staged frame holds commands. Commands that are only being moved count too,
// because moving them can wait.
func (l *Log) hasStagedCommands() bool {
	for i := range l.staged {
		for _, e := range l.staged[i].source.entries {
			if isCommand(e) {
				return true
			}
		}
	}
	return false
}

// checkReserve refuses commands that would use the reserve of the active segment while no next segment can be
// prepared.
func (l *Log) checkReserve(need int64) error {
	room := l.active.size - l.active.end - need
	if room >= l.active.size/reserveShare || !l.Full() || !l.hasStagedCommands() {
		return nil
	}
	l.worker.requestSegment()
	if !l.Full() {
		return nil
	}
	return fmt.Errorf("%w: segment %d: the last %d bytes are reserved for votes and compactions", ErrDiskFull, l.active.id,
		l.active.size/reserveShare)
}

// removeBallast durably removes the ballast file, and reports whether it existed.
func removeBallast(fs vfs.FS, dir string) (bool, error) {
	err := fs.Remove(filepath.Join(dir, ballastName))
	if errors.Is(err, os.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("wal: remove ballast file: %w", err)
	}
	if err := fs.SyncDir(dir); err != nil {
		return false, fmt.Errorf("wal: remove ballast file: %w", err)
	}
	return true, nil
}

// releaseBallast removes the ballast file for a write that must not be refused, and reports whether it freed
// space.
func (l *Log) releaseBallast() bool {
	dropped, err := removeBallast(l.o.FS, l.o.Dir)
	switch {
	case err != nil:
		l.o.Logger.Warn("failed to remove ballast file", "error", err)
	case dropped:
		l.worker.markBallastMissing()
		l.o.Logger.Warn("disk is full; removed ballast file", "bytes", l.o.ReserveBytes)
	}
	return dropped
}

// ensureBallast creates the ballast file unless it exists with the right size. If there is no space, it leaves
// no file; the worker tries again when it prepares the next segment.
func (l *Log) ensureBallast() error {
	if l.o.ReserveBytes < 0 {
		_, err := removeBallast(l.o.FS, l.o.Dir)
		return err
	}
	f, err := l.o.FS.OpenFile(filepath.Join(l.o.Dir, ballastName), os.O_RDWR|os.O_CREATE)
	if err != nil {
		return fmt.Errorf("wal: open ballast file: %w", err)
	}
	size, err := f.Size()
	if err == nil && size != l.o.ReserveBytes {
		if err = f.Truncate(0); err == nil {
			err = f.Preallocate(l.o.ReserveBytes)
		}
	}
	err = errors.Join(err, f.Close())
	if err == nil {
		return nil
	}
	_, dropErr := removeBallast(l.o.FS, l.o.Dir)
	return errors.Join(fmt.Errorf("wal: allocate ballast file: %w", err), dropErr)
}

// markBallastMissing records that the ballast file was removed.
func (w *worker) markBallastMissing() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.mu.checkBallast = true
}

func (w *worker) restoreBallast() {
	w.mu.Lock()
	missing := w.mu.checkBallast
	w.mu.Unlock()
	if !missing {
		return
	}
	err := w.log.ensureBallast()
	if err != nil {
		w.log.o.Logger.Warn("failed to create ballast file", "error", err)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.mu.checkBallast = err != nil
}
