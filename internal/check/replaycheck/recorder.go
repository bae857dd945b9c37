// Package replaycheck stops a new binary that would change acknowledged data when it replays the log.
//
// A node records whether each write succeeded, a checksum of each entry's responses, and periodically a checkpoint with checksums of
// the state. During the replay, a [Hook] compares all three. A mismatch stops the group, except after a restart, or a rollback
// that restores correct data (accept.go). A changed response also passes if only its wording differs, or if a later checkpoint shows
// that the whole state is the same.
//
// The host's time zone data counts as part of a binary (zonedata.go).
//
// The record is node-local and advisory. A write without a record is not checked, so the [Recorder] handles every error by discarding
// outcomes.
package replaycheck

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/connectraft/connect/internal/system/vfs"
	"github.com/connectraft/connect/internal/system/warnings"
)

const (
	flushInterval = time.Second
	// diskFlushInterval is shorter, because an on-disk state replays only about the last second before a crash.
	diskFlushInterval = flushInterval / 4
	// checkpointDelay is how long a flush waits for the checkpoints that were requested before it.
	checkpointDelay = 10 * time.Millisecond

	// A compaction keeps at most retainedBytesMax of entries. The next one is due when the file has doubled and grown by slackBytes.
	retainedBytesMax = 16 << 20
	slackBytes       = 1 << 20
)

// Node provides the positions of the local replicas. Its methods must be safe for concurrent use.
type Node interface {
	// Applied returns a group's applied index, also after the node was closed. ok is false if the node does not run the group.
	Applied(group uint64) (index uint64, ok bool)
	// Inspect queues f on the apply stage of a group, if the node runs it.
	Inspect(group uint64, f func())
	// Logs returns the entries that the WAL retains, by group.
	Logs() map[uint64]Range
}

// Range is an inclusive range of log indexes.
type Range struct{ First, Last uint64 }

// Recorder stores the outcomes of all groups in one file, so the number of system calls does not depend on the number of groups.
type Recorder struct {
	// Forms holds the value.Form of each command's response type, by name. Only these responses are checked, and only while their
	// forms stay the same. It is nil for a RESP service. Forms and Warnings must be set before NewHook is called.
	Forms    map[string]uint64
	Warnings *warnings.List

	logsAtStart map[uint64]Range

	path string
	node Node
	log  *slog.Logger

	// program is the programID of binary and zoneData. The file identifies binaries by it.
	binary, program uint64
	zoneData        string
	// hasCrashed is set if the checkpoint of any group had HasCrashed at the start, and rejected holds
	// the values of Rejected. A deployment replaces the binary of all groups.
	hasCrashed bool
	rejected   []uint64

	cancel  context.CancelFunc
	running sync.WaitGroup

	// unrecorded counts the checked replays whose completion has not been flushed.
	unrecorded atomic.Int64
	// rejectedBy is the first group whose check has failed, or 0.
	rejectedBy atomic.Uint64

	// fileMu guards the file and the next three fields. It is acquired before mu.
	fileMu    sync.Mutex
	size      int64 // size of the file after the last flush
	compacted int64 // size of the file after the last compaction
	isFailing bool  // the last flush failed

	mu    sync.Mutex
	hooks map[uint64]*Hook
	// loaded holds the records that Open read. Each is deleted when its group has completed the replay.
	loaded map[uint64]record
}

// Open reads the record in a data directory and starts the background goroutine. binary identifies the running executable; if it is 0,
// no group is stopped. The caller must hold the directory's lock until Stop has returned.
func Open(dir string, binary uint64, isOnDisk bool, node Node, log *slog.Logger) (*Recorder, error) {
	ctx, cancel := context.WithCancel(context.Background())
	r := newRecorder(dir, binary)
	r.node, r.log, r.cancel = node, log, cancel
	if err := r.load(node.Logs()); vfs.IsIOError(err) {
		cancel()
		return nil, fmt.Errorf("read the recorded outcomes of writes: %w", err)
	} else if err != nil {
		r.discard(err)
	}

	interval := flushInterval
	if isOnDisk {
		interval = diskFlushInterval
	}
	r.running.Go(func() { r.run(ctx, interval) })
	return r, nil
}

func newRecorder(dir string, binary uint64) *Recorder {
	r := &Recorder{path: filepath.Join(dir, fileName), binary: binary, hooks: map[uint64]*Hook{}}
	r.zoneData = zoneDataVersion()
	r.program = programID(binary, r.zoneData)
	return r
}

// load reads what earlier processes have recorded.
func (r *Recorder) load(logs map[uint64]Range) (err error) {
	r.logsAtStart = logs
	r.loaded, err = r.read(logs)
	for group, recorded := range r.loaded {
		c := recorded.baseline(logs[group])
		r.hasCrashed = r.hasCrashed || c.HasCrashed
		r.rejected = append(r.rejected, c.Rejected)
	}
	return err
}

// NewHook returns the hook for a group that is about to start.
func (r *Recorder) NewHook(group uint64) *Hook {
	r.mu.Lock()
	defer r.mu.Unlock()
	recorded := r.loaded[group]
	h := &Hook{recorder: r, group: group, recorded: recorded.entries}
	h.previous, h.isRestart = recorded.baseline(r.logsAtStart[group]), recorded.previousBinary() == r.program
	h.enforces, h.replayEnd = !r.isAccepted(recorded, &h.previous), max(h.previous.Index, recorded.lastIndex())
	h.checkpoint, h.standing = h.previous, standing{IsUnused: true}
	if h.isRestart {
		h.standing = h.previous.standing
	}
	if h.isChecking() {
		r.unrecorded.Add(1)
	}
	r.hooks[group] = h
	return h
}

// FlushReplays records at once which groups have passed the check, so that the binary stays accepted if the process is killed.
// It does no I/O once that is recorded for all groups.
func (r *Recorder) FlushReplays() {
	if r.unrecorded.Load() > 0 {
		r.flush(false)
	}
}

// Stop stops the background goroutine. Call it before closing the node. r may be nil.
func (r *Recorder) Stop() {
	if r != nil {
		r.cancel()
		r.running.Wait()
	}
}

// Close appends the remaining outcomes and a checkpoint of each group, and fsyncs the file. Call it after closing the node. r may be nil.
func (r *Recorder) Close() {
	if r == nil {
		return
	}
	r.Stop()

	r.mu.Lock()
	for _, h := range r.hooks {
		h.saveCheckpoint(periodicBudget + finalBudget/len(r.hooks))
		h.awaitsCheckpoint = false
	}
	r.mu.Unlock()
	r.flush(true)
}

func (r *Recorder) run(ctx context.Context, interval time.Duration) {
	ticker := time.NewTicker(interval)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
		if isBusy := r.requestCheckpoints(); isBusy {
			time.Sleep(checkpointDelay)
		}
		r.flush(false)
		r.compactIfDue()
	}
}

// flush appends the new outcomes of all groups to the file.
func (r *Recorder) flush(fsync bool) {
	r.fileMu.Lock()
	defer r.fileMu.Unlock()
	frames, passed := r.collect()
	defer r.unrecorded.Add(-passed)
	needsFsync := fsync && r.size > 0
	if len(frames) == 0 && !needsFsync {
		return
	}
	err := r.appendToFile(frames, fsync)
	if err != nil && !r.isFailing {
		r.log.Warn("failed to record the outcomes of writes; a replay will not check them", "error", err)
	}
	r.isFailing = err != nil
}

// collect returns the new outcomes of all groups as frames, and the number of groups that have just passed the check. It releases the
// hooks of removed groups.
func (r *Recorder) collect() (frames []byte, passed int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	maps.DeleteFunc(r.hooks, func(group uint64, h *Hook) bool {
		_, isRunning := r.node.Applied(group)
		return !isRunning && h.hasStarted()
	})
	for group, h := range r.hooks {
		wasChecking := h.isChecking()
		frames = h.drain(frames)
		if wasChecking && h.hasReplayed {
			passed++
		}
		if h.hasReplayed {
			delete(r.loaded, group)
		}
	}
	return frames, passed
}

func (r *Recorder) appendToFile(frames []byte, fsync bool) (err error) {
	file, err := os.OpenFile(r.path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	info, err := file.Stat()
	if err != nil {
		return err
	}
	if _, err := file.Write(frames); err != nil {
		return errors.Join(err, file.Truncate(info.Size())) // a partial frame would invalidate the file
	}
	r.size = info.Size() + int64(len(frames))
	if fsync {
		return errors.Join(file.Sync(), vfs.OS{}.SyncName(r.path))
	}
	return nil
}

// compactIfDue rewrites the file without the entries and groups that have left the WAL.
func (r *Recorder) compactIfDue() {
	r.fileMu.Lock()
	defer r.fileMu.Unlock()
	if r.size <= 2*r.compacted+slackBytes {
		return
	}
	records, err := r.read(r.node.Logs())
	if err == nil {
		content := encode(records, retainedBytesMax)
		r.size, r.compacted = int64(len(content)), int64(len(content))
		err = vfs.ReplaceFile(vfs.OS{}, r.path, content)
	}
	if err != nil {
		r.discard(err)
	}
}

func (r *Recorder) read(logs map[uint64]Range) (map[uint64]record, error) {
	content, err := os.ReadFile(r.path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	return decode(content, logs)
}

// discard removes a file that cannot be read or compacted.
func (r *Recorder) discard(cause error) {
	r.size, r.compacted = 0, 0
	err := errors.Join(cause, os.Remove(r.path))
	r.log.Warn("discarding the recorded outcomes of writes; a replay will not check them", "file", r.path, "error", err)
}
