// Package sequences numbers the commands of a session, for packages node and client. The cluster stores the response to each command
// until the session acknowledges its sequence, so a session may run only a limited distance ahead of its oldest unfinished command.
package sequences

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/connectraft/connect/internal/system/async"
)

// WindowSize is the maximum distance between a new sequence and the session's last acknowledged one. The replicated session table
// enforces it, so it must be equal in all releases.
const WindowSize = 1024

// ErrClosed means that the window was closed.
var ErrClosed = errors.New("the session is closed")

// Window assigns the sequences of one session. It is safe for concurrent use.
//
// Invariants: acked <= last <= acked+WindowSize. finished is set only for sequences in (acked+1, last].
type Window struct {
	wake chan struct{} // holds a token when a waiting Acquire may proceed; that call passes the token on

	mu       sync.Mutex       // guards the rest
	last     uint64           // the newest assigned sequence
	acked    uint64           // every command up to this sequence was answered or abandoned
	finished [WindowSize]bool // indexed by sequence modulo WindowSize
	closed   bool
}

// NewWindow returns the window of a session that is opened now. A cluster that has lost its last entries, or was restored, may reuse
// the ID of a forgotten session whose owner still writes. Sequences that start at the current time tell the two apart: after the
// first write of the new session, those of the old one are too old.
func NewWindow(now time.Time) *Window {
	start := uint64(now.UnixMicro())
	return &Window{wake: make(chan struct{}, 1), last: start, acked: start}
}

// Acquire returns the next sequence as soon as it fits in the window. It fails with ErrClosed, or with the cause of ctx.
func (w *Window) Acquire(ctx context.Context) (sequence, acked uint64, err error) {
	for {
		w.mu.Lock()
		if w.closed {
			w.mu.Unlock()
			w.signal() // wakes the next waiter, which fails too
			return 0, 0, ErrClosed
		}
		if w.last-w.acked < WindowSize {
			w.last++
			sequence, acked = w.last, w.acked
			w.mu.Unlock()
			w.signal() // the next waiter may fit too
			return sequence, acked, nil
		}
		w.mu.Unlock()
		select {
		case <-w.wake:
		case <-ctx.Done():
			return 0, 0, context.Cause(ctx)
		}
	}
}

// TryAcquire returns the next sequence if it fits in the window, and is at most limit beyond the acknowledged one.
func (w *Window) TryAcquire(limit uint64) (sequence uint64, ok bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.last-w.acked >= min(limit, WindowSize) {
		return 0, false
	}
	w.last++
	return w.last, true
}

// Finished records that the command with this sequence was answered or abandoned. It is idempotent.
func (w *Window) Finished(sequence uint64) {
	w.mu.Lock()
	before := w.acked
	if sequence > before {
		w.finished[sequence%WindowSize] = true
	}
	for w.finished[(w.acked+1)%WindowSize] {
		w.acked++
		w.finished[w.acked%WindowSize] = false
	}
	moved := w.acked != before
	w.mu.Unlock()
	if moved {
		w.signal()
	}
}

// Acknowledged returns the sequence up to which all commands have finished.
func (w *Window) Acknowledged() uint64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.acked
}

// Close makes all waiting and future calls of Acquire fail.
func (w *Window) Close() {
	w.mu.Lock()
	w.closed = true
	w.mu.Unlock()
	w.signal()
}

func (w *Window) signal() { async.Signal(w.wake) }
