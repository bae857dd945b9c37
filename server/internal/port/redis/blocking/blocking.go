// Package blocking schedules the retries of blocked commands; see server.WouldBlock.
//
// Each attempt is an ordinary read or write issued by the client's connection. A blocked attempt returns a commands.Wait with the
// key versions that it observed. The waiter then joins its group's queue, in a bucket of waiters with identical commands. The queue
// watches each distinct key, and schedules a retry when a version changes. The cost of an event depends on the affected keys, and
// is logarithmic in the number of waiters.
//
// Waiters are not replicated. They exist only in memory on the client's node.
package blocking

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/connectraft/connect/internal/system/async"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server/internal/commands"
	"github.com/connectraft/connect/server/internal/request/watch"
)

// Scheduler manages the waiters of one server. They fail when the hub is closed.
type Scheduler struct {
	hub             *watch.Hub
	electionTimeout time.Duration
	arrivals        atomic.Uint64

	mu     sync.Mutex // also guards the queues, their keys and their waiters
	queues map[*node.Group]*queue
}

// New returns an empty scheduler. The state machine of each group must have a [Hook].
func New(hub *watch.Hub, electionTimeout time.Duration) *Scheduler {
	return &Scheduler{hub: hub, electionTimeout: electionTimeout, queues: map[*node.Group]*queue{}}
}

// Waiter is a command that may block. It is not safe for concurrent use.
type Waiter struct {
	scheduler *Scheduler
	group     *node.Group
	command   string
	kind      commands.Kind
	arrival   uint64
	ready     chan error

	queue       *queue  // nil until an attempt blocks
	bucket      *bucket // may be nil
	isScheduled bool    // a value has been sent on ready
	held        []*key  // keys reserved for the current retry
}

// NewWaiter assigns an encoded command its position in FIFO order. Call it before the first attempt, and Leave after the last.
func (s *Scheduler) NewWaiter(g *node.Group, command []byte, kind commands.Kind) *Waiter {
	return &Waiter{scheduler: s, group: g, command: string(command), kind: kind, arrival: s.arrivals.Add(1), ready: make(chan error, 1)}
}

// SetCommand replaces the command between a blocked attempt and Wait. The attempt is attributed to the new command.
func (w *Waiter) SetCommand(command []byte) {
	w.scheduler.mu.Lock()
	defer w.scheduler.mu.Unlock()
	w.command = string(command)
}

// Wait records an attempt that blocked at the given log index. The channel receives one value: nil when the command should be
// retried, or an error for Backend.Failure if this node can no longer serve it. After nil, later waiters for the same keys are not
// scheduled until the next call to Wait or Leave.
func (w *Waiter) Wait(index uint64, versions []commands.Version) <-chan error {
	s := w.scheduler
	s.mu.Lock()
	defer s.mu.Unlock()
	if w.queue == nil {
		w.queue = s.queueLocked(w.group)
		w.queue.waiters++
	}
	seen := attempt{at: after(index), versions: versions}
	if w.kind == commands.Write {
		seen.at = within(index)
	}
	w.queue.remove(w)
	w.queue.add(w, seen)
	async.Signal(w.queue.wake)
	return w.ready
}

// Leave removes the waiter and releases its keys to the next one.
func (w *Waiter) Leave() {
	w.scheduler.mu.Lock()
	defer w.scheduler.mu.Unlock()
	if q := w.queue; q != nil {
		q.remove(w)
		q.waiters--
		w.queue = nil
		async.Signal(q.wake)
	}
}

// logPosition orders the states of a group. An entry may contain many commands, so a write observes a state within its entry, while
// a read observes the state after an entry. Writes in the same entry have the same position.
type logPosition uint64

func within(index uint64) logPosition { return logPosition(2 * index) }
func after(index uint64) logPosition  { return logPosition(2*index + 1) }
