// Package timers fires the timers of state machines. When a group's deadline passes, it proposes a tick: a command that carries
// only the time.
package timers

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/connectraft/connect/internal/system/memory"
	"github.com/connectraft/connect/internal/typed"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server/internal/commands"
	"github.com/connectraft/connect/server/internal/request/backend"
	"github.com/connectraft/connect/statemachine"
)

// Clock keeps one deadline per group, and proposes a tick when it passes. The leader does so on time. Followers do so after a
// delay, in case the leader has failed.
type Clock struct {
	backend *backend.Backend
	wake    chan struct{}
	ctx     context.Context // canceled by Stop
	cancel  context.CancelFunc
	ended   sync.WaitGroup
	// pending maps a group's ID to Hook.pending. It must not refer to the hook, which would retain the state of an evicted replica.
	pending sync.Map
	mu      struct {
		sync.Mutex
		due   map[uint64]time.Time // deadlines by group ID, in local time
		armed time.Time            // when the timer of run fires
	}
}

const (
	alarmPause = 100 * time.Millisecond // paces ticks that arrive before the deadline in replicated time
	alarmTime  = 5 * time.Second        // limits the proposal of a tick
	// suspendedPause is the time between two ticks while timers are suspended. The first ordinary tick resumes them.
	suspendedPause = time.Second
	// timerBytes is the approximate size of a timer with a short key, in its two trees.
	timerBytes  = 128
	eventBuffer = 256
)

// New returns a clock with no deadlines.
func New(b *backend.Backend) *Clock {
	a := &Clock{backend: b, wake: make(chan struct{}, 1)}
	a.ctx, a.cancel = context.WithCancel(context.Background())
	a.mu.due = map[uint64]time.Time{}
	b.Heap.Track(memory.Timers, func() (bytes int64) {
		if n := b.EarlyNode(); n != nil {
			for _, g := range n.Groups() {
				bytes += timerBytes * a.pendingTimers(g.ID())
			}
		}
		return bytes
	})
	return a
}

// Hook updates the deadline of a group after each command and restore. It runs in the apply stage.
type Hook struct {
	clock    *Clock
	group    uint64
	next     func() time.Time
	reported time.Time // the last result of next
	// timers is nil unless the machine supports statemachine.Timers.
	timers  timerMachine
	pending *atomic.Int64 // the number of timers
}

type timerMachine interface {
	// NextTimer returns the earliest deadline, or the zero time.
	NextTimer() time.Time
	TimerStatus() (pending int, isSuspended bool)
}

// NewHook returns the hook for a group's state machine and resets the group's deadline. It returns nil if the machine has no
// NextWake method.
func (a *Clock) NewHook(group uint64, m statemachine.Machine) *Hook {
	w, ok := m.(interface{ NextWake() time.Time })
	if !ok {
		return nil
	}
	h := &Hook{clock: a, group: group, next: w.NextWake}
	if h.timers, ok = m.(timerMachine); ok {
		h.pending = new(atomic.Int64)
		a.pending.Store(group, h.pending)
	}
	h.Reset() // a new cluster may not receive a command for a long time
	return h
}

// AfterApply updates the deadline if the command was a tick or changed the result of NextWake.
func (h *Hook) AfterApply(meta statemachine.Meta, command []byte) {
	next, isTick := h.next(), typed.IsTick(command)
	isChanged := next != h.reported
	h.reported = next
	switch isSuspended := h.readTimers(); {
	case isSuspended:
		if isTick { // other commands must not postpone the tick that may resume the timers
			h.clock.set(h.group, meta.Time, suspendedPause)
		}
	case isChanged && h.clock.mustSuspend(h.group): // in a busy group, other commands would fire the timers first
		h.clock.set(h.group, meta.Time, 0)
	case isChanged || isTick:
		// An old log entry's timestamp may be long past, and the local clock may be wrong, so use the shorter delay. An early tick
		// is harmless: it advances the replicated time, and the deadline is set again.
		after := next.Sub(meta.Time)
		if !isTick {
			after = min(after, time.Until(next))
		}
		h.clock.set(h.group, next, max(after, h.pause(meta.Time)))
	}
}

// readTimers publishes the number of pending timers, and reports whether they are suspended.
func (h *Hook) readTimers() (isSuspended bool) {
	if h.timers == nil {
		return false
	}
	pending, isSuspended := h.timers.TimerStatus()
	h.pending.Store(int64(pending))
	return isSuspended
}

func (a *Clock) pendingTimers(group uint64) int64 {
	if count, ok := a.pending.Load(group); ok {
		return count.(*atomic.Int64).Load()
	}
	return 0
}

// mustSuspend reports whether a group has timers that must not fire, because a member is short of memory.
func (a *Clock) mustSuspend(group uint64) bool {
	return a.backend.Heap.Cluster.Pressure() >= memory.TimersSuspended && a.pendingTimers(group) > 0
}

// pause returns the minimum time until the next tick. Each log entry fires a limited number of timers, so a backlog needs
// consecutive ticks. A Waker that stays due is still paced, because it may be making no progress.
func (h *Hook) pause(now time.Time) time.Duration {
	if h.timers != nil {
		if next := h.timers.NextTimer(); !next.IsZero() && !next.After(now) {
			return 0
		}
	}
	return alarmPause
}

// Reset sets the deadline for a new or restored state, using the local clock.
func (h *Hook) Reset() {
	h.reported = h.next()
	if isSuspended := h.readTimers(); isSuspended {
		h.clock.set(h.group, time.Now(), suspendedPause)
		return
	}
	h.clock.set(h.group, h.reported, max(time.Until(h.reported), alarmPause))
}

// set schedules a group's tick after the given delay, or cancels it if next is zero.
func (a *Clock) set(group uint64, next time.Time, after time.Duration) {
	at := time.Now().Add(after)
	a.mu.Lock()
	isSooner := !next.IsZero() && at.Before(a.mu.armed)
	if next.IsZero() {
		delete(a.mu.due, group)
	} else {
		a.mu.due[group] = at
	}
	a.mu.Unlock()
	if isSooner {
		a.wakeUp()
	}
}

func (a *Clock) wakeUp() {
	select {
	case a.wake <- struct{}{}:
	default:
	}
}

// IsSet reports whether a tick is scheduled for the group.
func (a *Clock) IsSet(group uint64) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	_, isSet := a.mu.due[group]
	return isSet
}

// Start starts proposing ticks. The node must be open.
func (a *Clock) Start() {
	events := a.backend.Node.Subscribe(eventBuffer)
	context.AfterFunc(a.ctx, events.Close)
	a.ended.Go(func() { a.followLeadership(events) })
	a.ended.Go(func() { a.run(a.ctx) })
}

// watchLeadership rechecks the deadlines when this node becomes a leader, because some may have passed during the election.
func (a *Clock) followLeadership(events *node.Subscription) {
	for e := range events.C {
		if e.Kind == node.LeaderChanged && e.Peer == a.backend.Config.Node.ID {
			a.wakeUp()
		}
	}
}

// Stop stops the clock and waits for proposals in flight.
func (a *Clock) Stop() {
	a.cancel()
	a.ended.Wait()
}

func (a *Clock) run(ctx context.Context) {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		due, wait := a.takeDue()
		if len(due) > 0 {
			a.ended.Go(func() { a.tick(ctx, due) }) // an unresponsive group must not delay the others
			continue
		}
		timer.Reset(wait)
		select {
		case <-timer.C:
		case <-a.wake:
		case <-ctx.Done():
			return
		}
	}
}

// takeDue returns the groups whose deadline has passed, and the time until the next deadline.
func (a *Clock) takeDue() (groups []*node.Group, wait time.Duration) {
	now := time.Now()
	a.mu.Lock()
	defer a.mu.Unlock()
	wait = time.Hour
	for id, at := range a.mu.due {
		g := a.backend.Node.Group(id) // nil if the group is starting or was removed
		if g != nil && g.Leader() != a.backend.Config.Node.ID {
			// This node may become the leader, and the event may be dropped. So check again at the deadline, and periodically after it.
			wait = min(wait, max(at.Sub(now), alarmPause))
			at = at.Add(a.followerDelay())
		}
		if left := at.Sub(now); left > 0 {
			wait = min(wait, left)
			continue
		}
		if g == nil {
			delete(a.mu.due, id)
			continue
		}
		a.mu.due[id] = now.Add(alarmTime) // retry if the tick is lost
		groups = append(groups, g)
	}
	a.mu.armed = now.Add(wait)
	return groups, wait
}

// followerDelay is how long a follower waits for the leader's tick. It allows time for an election.
func (a *Clock) followerDelay() time.Duration { return 3 * a.backend.ElectionTimeout() }

// tick proposes a tick to each group. Hook.AfterApply sets the next deadline when the tick is applied.
func (a *Clock) tick(ctx context.Context, groups []*node.Group) {
	if !a.backend.IsSupported(commands.TickFeature) {
		return // some member has yet to be upgraded, and a tick would stop its group
	}
	// A Waker cannot be suspended, but it may be what grows the heap. RESP services keep their ticks, which expire keys.
	if a.backend.Heap.Cluster.Pressure() >= memory.EffectsPaused && a.backend.Commands.AreTyped() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, alarmTime)
	defer cancel()
	calls := map[uint64]node.Call{}
	for _, g := range groups {
		switch {
		case !a.mustSuspend(g.ID()):
			calls[g.ID()] = g.Go(typed.Tick())
		case a.backend.Heap.Cluster.CanSuspendTimers():
			calls[g.ID()] = g.Go(typed.SuspendingTick())
		default: // without a tick, timers fire only with other commands; takeDue has scheduled a retry
		}
	}
	for group, call := range calls {
		if _, err := call.Wait(ctx); err != nil {
			a.backend.Logger.Debug("failed to propose a timer tick", "group", group, "error", err)
		}
	}
}
