package effects

import (
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/connectraft/connect/internal/typed"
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
	mu struct {
		sync.Mutex
		outboxState
		loggedAt time.Time
		added    chan struct{} // see watch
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

// watch returns a channel that is signaled when an item is added. It replaces the channel of the previous term's worker.
func (o *outbox) watch() chan struct{} {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.mu.added = make(chan struct{}, 1)
	return o.mu.added
}

func (o *outbox) setBacklog(b typed.Backlog) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if b.NewestID > o.mu.backlog.NewestID {
		signal(o.mu.added)
	}
	if b.Len == 0 {
		o.mu.lastError = ""
	}
	o.mu.backlog = b
}

func (o *outbox) setError(subject string, err error) (shouldLog bool) {
	line, _, _ := strings.Cut(fmt.Sprintf("%s: %v", subject, err), "\n") // fmt recovers from a panic in Error
	o.mu.Lock()
	defer o.mu.Unlock()
	o.mu.subject, o.mu.lastError, o.mu.failedAt = subject, line[:min(len(line), errorBytesMax)], time.Now()
	if time.Since(o.mu.loggedAt) < logPeriod {
		return false
	}
	o.mu.loggedAt = time.Now()
	return true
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
	h := &Hook{state: m.(interface{ State() any }).State}
	for _, e := range r.effects {
		h.outboxes = append(h.outboxes, &outbox{effect: e})
	}
	h.Update()
	r.outboxes.Store(group, h.outboxes)
	return h
}

// Update must be called after each command and restore, in the apply stage.
func (h *Hook) Update() {
	for _, o := range h.outboxes {
		o.setBacklog(o.Backlog(h.state()))
	}
}

func (r *Runner) outboxesOf(group uint64) []*outbox {
	found, _ := r.outboxes.Load(group)
	outboxes, _ := found.([]*outbox)
	return outboxes
}
