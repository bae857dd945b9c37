// Package alarms wakes state machines at the time that they ask for, by sending their group a tick: a command that
// carries nothing but the time.
package alarms

import (
	"context"
	"io"
	"sync"
	"time"

	"github.com/connectraft/connect/internal/typed"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server/internal/backend"
	"github.com/connectraft/connect/server/internal/commands"
	"github.com/connectraft/connect/server/internal/wrap"
	"github.com/connectraft/connect/statemachine"
)

// Clock sends a tick to each group whose state machine has asked to be woken. The leader's node sends it on time, and
// the other nodes somewhat later if the leader has not.
type Clock struct {
	backend *backend.Backend
	wake    chan struct{}
	ctx     context.Context // ends with Stop
	cancel  context.CancelFunc
	ended   sync.WaitGroup
	mu      struct {
		sync.Mutex
		due   map[uint64]time.Time // of each group, by the clock of this machine
		armed time.Time            // when the timer of run fires
	}
}

const (
	alarmPause = 100 * time.Millisecond // the least time to an alarm; paces ticks that come before replicated time is due
	alarmTime  = 5 * time.Second        // for a tick
)

// New makes a clock without alarms.
func New(b *backend.Backend) *Clock {
	a := &Clock{backend: b, wake: make(chan struct{}, 1)}
	a.ctx, a.cancel = context.WithCancel(context.Background())
	a.mu.due = map[uint64]time.Time{}
	return a
}

// Watch wraps a constructor of machines, so that each machine sets its alarm. Use it only for a machine that will run:
// the constructor already replaces the alarm of the group.
func (a *Clock) Watch(machines func(group uint64) (statemachine.Machine, error)) func(uint64) (statemachine.Machine, error) {
	return func(group uint64) (statemachine.Machine, error) {
		m, err := machines(group)
		w, ok := m.(interface{ NextWake() time.Time })
		if err != nil || !ok {
			return m, err
		}
		watched := &watchedMachine{Machine: wrap.Machine{Machine: m}, next: w.NextWake, alarms: a, group: group, reported: w.NextWake()}
		a.set(group, watched.reported, time.Until(watched.reported)) // a new cluster may get no command for long
		return watched, nil
	}
}

// watchedMachine is a state machine that sets its alarm after each command and restore.
type watchedMachine struct {
	wrap.Machine
	next     func() time.Time
	alarms   *Clock
	group    uint64
	reported time.Time // the last result of next
}

func (m *watchedMachine) Apply(meta statemachine.Meta, command []byte) ([]byte, error) {
	answer, err := m.Machine.Apply(meta, command)
	if next := m.next(); next != m.reported || typed.IsTick(command) {
		m.reported = next
		// The time of an old log entry may be long past, and this machine's clock may be wrong, so take the shorter
		// wait. An early tick is harmless: it brings the replicated time, and the alarm is set again.
		after := next.Sub(meta.Time)
		if !typed.IsTick(command) {
			after = min(after, time.Until(next))
		}
		m.alarms.set(m.group, next, after)
	}
	return answer, err
}

func (m *watchedMachine) Restore(r io.Reader) error {
	err := m.Machine.Restore(r)
	m.reported = m.next()
	m.alarms.set(m.group, m.reported, time.Until(m.reported))
	return err
}

// set sets the alarm of a group to go off after some time, or clears it if next is zero.
func (a *Clock) set(group uint64, next time.Time, after time.Duration) {
	at := time.Now().Add(max(after, alarmPause))
	a.mu.Lock()
	isSooner := !next.IsZero() && at.Before(a.mu.armed)
	if next.IsZero() {
		delete(a.mu.due, group)
	} else {
		a.mu.due[group] = at
	}
	a.mu.Unlock()
	if !isSooner {
		return
	}
	select {
	case a.wake <- struct{}{}:
	default:
	}
}

// IsSet reports whether a group waits for a tick.
func (a *Clock) IsSet(group uint64) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	_, isSet := a.mu.due[group]
	return isSet
}

// Start begins to send ticks. The node is open.
func (a *Clock) Start() { a.ended.Go(func() { a.run(a.ctx) }) }

// Stop ends the clock and waits for its ticks.
func (a *Clock) Stop() {
	a.cancel()
	a.ended.Wait()
}

// run sends ticks until ctx ends.
func (a *Clock) run(ctx context.Context) {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		due, wait := a.takeDue()
		if len(due) > 0 {
			a.ended.Go(func() { a.tick(ctx, due) }) // a group that does not answer must not delay the others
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

// takeDue returns the groups whose alarm is due, and the time until the next alarm.
func (a *Clock) takeDue() (groups []*node.Group, wait time.Duration) {
	now := time.Now()
	a.mu.Lock()
	defer a.mu.Unlock()
	wait = time.Hour
	for id, at := range a.mu.due {
		g := a.backend.Group(id) // nil = it is about to start, or was removed
		if g != nil && g.Leader() != a.backend.Config.Node.ID {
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
		a.mu.due[id] = now.Add(alarmTime) // if the tick gets lost
		groups = append(groups, g)
	}
	a.mu.armed = now.Add(wait)
	return groups, wait
}

// followerDelay is how long a follower waits for the leader's tick: an election may be needed before it comes.
func (a *Clock) followerDelay() time.Duration { return 3 * a.backend.ElectionTimeout() }

// tick proposes a tick to each group. watchedMachine sees the result when the tick is applied.
func (a *Clock) tick(ctx context.Context, groups []*node.Group) {
	if !a.backend.IsKnownNow(commands.TickFeature) {
		return // some member has yet to be upgraded, and a tick would stop its group
	}
	ctx, cancel := context.WithTimeout(ctx, alarmTime)
	defer cancel()
	calls := make([]node.Call, len(groups))
	for i, g := range groups {
		calls[i] = g.Go(typed.Tick())
	}
	for i, call := range calls {
		if _, err := call.Wait(ctx); err != nil {
			a.backend.Logger.Debug("a group was not told the time", "group", groups[i].ID(), "error", err)
		}
	}
}
