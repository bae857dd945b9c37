package vfs

import (
	"context"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
)

// A file system that is mounted with "discard" may occupy the disk with all the blocks of a deleted file at once, for about a second per
// gigabyte. Every fsync then waits. So large files are truncated in steps of freeStepBytes before they are closed.
const freeStepBytes = 2 << 20

// FreeInSteps closes a writable file that has been unlinked, and first truncates it in steps for as long as [isFreeable] allows. It
// pauses between the steps, so it takes about twice as long as Close, unless stop is closed.
//
// The unlink must be durable, unless no one would read the file after a crash.
func FreeInSteps(f *os.File, stop <-chan struct{}) {
	defer f.Close()
	for {
		start := time.Now()
		// The new size is a multiple of the step. The kernel would otherwise zero the rest of a cached page, which sendfile may have
		// queued for a reader that has closed the file.
		if size, ok := isFreeable(f); !ok || f.Truncate((size-1)/freeStepBytes*freeStepBytes) != nil {
			return
		}

		select {
		case <-stop:
			return
		case <-time.After(time.Since(start)):
		}
	}
}

// queuedSpace is the size of the removed files that wait for their turn in a Freer, by device. It belongs to the process, because all
// Freers on a file system share its free space.
//
// [SpaceOf] counts these bytes as free, so that they never cause a shortage. That is safe because the Freers close their files at once
// when the actual free space gets low; see isFreeable.
var queuedSpace sync.Map // uint64 to *atomic.Int64

// queuedBytes returns the counter in queuedSpace for a device.
func queuedBytes(device uint64) *atomic.Int64 {
	counter, _ := queuedSpace.LoadOrStore(device, new(atomic.Int64))
	return counter.(*atomic.Int64)
}

// queuedFilesMax bounds the files of a Freer, each of which holds a goroutine and a descriptor.
// It covers a compaction of 4 GiB of WAL segments with the default size.
const queuedFilesMax = 64

// Freer runs FreeInSteps in the background, for one file at a time. Its methods must not be called concurrently.
type Freer struct {
	ctx     context.Context // canceled by Close
	cancel  context.CancelFunc
	running errgroup.Group
	turn    sync.Mutex // held while a file is being freed
}

// NewFreer returns a Freer, which the caller must close.
func NewFreer() *Freer {
	ctx, cancel := context.WithCancel(context.Background())
	r := &Freer{ctx: ctx, cancel: cancel}
	r.running.SetLimit(queuedFilesMax)
	return r
}

// Remove calls unlink, which must remove the file at path. If the file cannot be freed in steps, for example because the disk is nearly
// full or the queue is full, its space is free when Remove returns.
func (r *Freer) Remove(path string, unlink func() error) error {
	if runtime.GOOS != "linux" {
		return unlink()
	}
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return unlink()
	}

	err = unlink()
	size, ok := isFreeable(f)
	if !ok || err != nil || r.ctx.Err() != nil {
		_ = f.Close() // nothing was written
		return err
	}

	space, _ := SpaceOf(filepath.Dir(path))
	queued := queuedBytes(space.Device)
	queued.Add(size)
	isQueued := r.running.TryGo(func() error {
		r.turn.Lock()
		defer r.turn.Unlock()
		queued.Add(-size)
		r.free(f)
		return nil
	})
	if !isQueued {
		queued.Add(-size)
		_ = f.Close()
	}
	return nil
}

// free closes a removed file. It truncates the file only after an fsync of its directory, because a crash must not bring back a
// shortened file.
func (r *Freer) free(f *os.File) {
	_, ok := isFreeable(f) // if the space is needed by now, it must not wait for an fsync
	if !ok || r.ctx.Err() != nil || (OS{}).SyncDir(filepath.Dir(f.Name())) != nil {
		_ = f.Close()
		return
	}
	FreeInSteps(f, r.ctx.Done())
}

// Close frees the remaining blocks at once, and makes later calls of Remove do the same. It is idempotent.
func (r *Freer) Close() {
	r.cancel()
	_ = r.running.Wait() // the goroutines return no errors
}
