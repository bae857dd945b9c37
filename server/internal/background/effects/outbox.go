package effects

import (
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/connectraft/connect/internal/state/typed"
	"github.com/connectraft/connect/internal/system/async"
	"github.com/connectraft/connect/statemachine"
)

const (
	// errorBytesMax limits the error message in the status.
	errorBytesMax = 512
	// logPeriod is the minimum time between two logged errors of an outbox.
	logPeriod = 10 * time.Second
)

// outbox is this node's view of one outbox of one group. The apply stage updates it on every replica.
type outbox struct {
	*effect
	links links
	// worker is nil unless this node leads the group.
	worker atomic.Pointer[worker]
	// onRemove is the method value of removed, which would otherwise be allocated for each command.
	onRemove func(id int64, isAbandoned bool)
	// abandoning maps the ID of each item that this node is abandoning to an *atomic.Bool, which is set if the item gets that result.
	// The command's response cannot report this, because it must be the same in every release, for the comparison of replicas.
	abandoning sync.Map
	// abandonedInGroup is this outbox's part of effect.abandonedItems.
	abandonedInGroup atomic.Uint64

	mu struct {
		sync.Mutex
		outboxState
		loggedAt time.Time
	}
}

type outboxState struct {
	backlog typed.Backlog
	// lastError is the last error, and subject the key or operation that it concerns. lastError is cleared when the outbox becomes
	// empty; failedAt is not.
	subject, lastError string
	failedAt           time.Time
}

func (o *outbox) state() outboxState {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.mu.outboxState
}

func (o *outbox) removed(id int64, isAbandoned bool) {
	if isAbandoned {
		if isApplied, ok := o.abandoning.Load(id); ok {
			isApplied.(*atomic.Bool).Store(true)
		}
	}
	if w := o.worker.Load(); w != nil {
		w.queue.remove(id)
	}
}

func (o *outbox) setBacklog(b typed.Backlog) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if w := o.worker.Load(); w != nil && b.NewestID > o.mu.backlog.NewestID {
		async.Signal(w.queue.wake)
	}
	if b.Len == 0 {
		o.mu.lastError = ""
	}
	o.mu.backlog = b
}

func (o *outbox) setError(subject string, err error) (shouldLog bool) {
	line := errorLine(fmt.Errorf("%s: %w", subject, err))
	o.mu.Lock()
	defer o.mu.Unlock()
	o.mu.subject, o.mu.lastError, o.mu.failedAt = subject, line, time.Now()
	if time.Since(o.mu.loggedAt) < logPeriod {
		return false
	}
	o.mu.loggedAt = time.Now()
	return true
}

// errorLine returns a copy of the start of an error's message.
func errorLine(err error) string {
	line, _, _ := strings.Cut(fmt.Sprint(err), "\n") // fmt recovers from a panic in Error
	return strings.Clone(line[:min(len(line), errorBytesMax)])
}

// Hook publishes the backlogs of a group's state machine to the runner.
type Hook struct {
	state    func() any
	outboxes []*outbox
}

// NewHook returns the hook for a group that is about to start, or nil if the service has no effects.
func (r *Runner) NewHook(group uint64, m statemachine.Machine) *Hook {
	if len(r.effects) == 0 {
		return nil
	}
	h := &Hook{state: m.(typed.StateHolder).State}
	for _, e := range r.effects {
		o := &outbox{effect: e}
		o.onRemove = o.removed
		h.outboxes = append(h.outboxes, o)
	}
	h.Update()
	r.outboxes.Store(group, h.outboxes)
	return h
}

// Update must be called after each command and restore, in the apply stage.
func (h *Hook) Update() {
	for _, o := range h.outboxes {
		o.Observe(h.state(), o.onRemove) // the outbox may have been replaced
		o.setBacklog(o.Backlog(h.state()))
	}
}

func (r *Runner) outboxesOf(group uint64) []*outbox {
	found, _ := r.outboxes.Load(group)
	outboxes, _ := found.([]*outbox)
	return outboxes
}
