package statemachine

import (
	"slices"
	"time"
)

// timersPerEntry limits how many timers fire in one log entry. It must not change, or existing logs would replay differently.
const timersPerEntry = 1000

// schedule combines the Timers fields of one state.
type schedule struct {
	// fields is in the order of the state's fields, so the order of the declarations does not affect replay.
	fields []timerField
	// graces has an element for each field. Snapshots store it in their header.
	graces []grace
	// leases has the bindings of the Leases, each of which contains one of the fields.
	leases []*boundLease
	// index is the last log entry for which timers were fired. Snapshots are taken between entries, so they need not store it.
	index uint64
	// isSuspended is set from a typed.SuspendingTick until the next ordinary tick. It is replicated, because every log entry would
	// fire timers, including the deletes and effect results that a cluster at its memory limit needs.
	isSuspended bool
	// pausesIndexes is set from a typed.IndexPausingTick until the next ordinary or suspending tick.
	pausesIndexes bool
}

// timerField is a Timers field with its handler.
type timerField struct {
	anyTimers
	name string
	// due returns the first timersPerEntry timers that are due, in firing order.
	due func(now int64) []dueTimer
}

// anyTimers is a Timers with any key type.
type anyTimers interface {
	attach(*schedule)
	count() int
	identify(visit func(id string))
	first() (deadline, bool)
	nextOrder(unixNano int64) uint64
	// ascend calls yield for the timers at or after from, in firing order, until it returns false.
	ascend(from deadline, yield func(key string, d deadline) bool)
}

type dueTimer struct {
	deadline
	name []byte
	fire func(Meta)
}

// nextOrder is like Timers.nextOrder, across all fields.
func (s *schedule) nextOrder(unixNano int64) (order uint64) {
	for _, f := range s.fields {
		order = max(order, f.nextOrder(unixNano))
	}
	return order
}

// fireTimers runs before each command, and fires the due timers if the command is the first of its log entry.
func (m *machine) fireTimers(meta Meta) {
	s := &m.schedule
	if meta.Index == s.index {
		return
	}
	s.index = meta.Index
	if s.isSuspended {
		return
	}

	// Select the timers before any handler runs, so that timers set by handlers wait for the next entry.
	var due []dueTimer
	now := clampedUnixNano(meta.Time)
	m.observeEntry(now)
	for i, f := range s.fields {
		due = append(due, f.due(s.graces[i].cutoff(now))...)
	}
	if len(due) == 0 {
		return
	}
	slices.SortStableFunc(due, func(a, b dueTimer) int { return a.compare(b.deadline) })
	for _, timer := range due[:min(len(due), timersPerEntry)] {
		m.commands.running = timer.name
		timer.fire(meta)
		m.commands.indexes.afterCommand()
	}
	m.commands.running = nil
	m.commands.blocks.advance(meta) // the state has changed, which aborts a transaction that uses WATCH
	m.reschedule(m.state)
}

// NextTimer returns when the next timer fires, or the zero time if no timer is pending. It is for package server.
func (m *machine) NextTimer() (next time.Time) {
	for i, f := range m.schedule.fields {
		if d, ok := f.first(); ok {
			next = earliest(next, time.Unix(0, m.schedule.graces[i].fireTime(d.UnixNano)).UTC())
		}
	}
	return next
}

// TimerStatus returns the number of pending timers, and whether they are suspended. It is for package server.
func (m *machine) TimerStatus() (pending int, isSuspended bool) {
	for _, f := range m.schedule.fields {
		pending += f.count()
	}
	return pending, m.schedule.isSuspended
}

// Deadlines returns when the Waker and the next cleanup of a Feed are due. The zero time means never. It is for package server.
func (m *machine) Deadlines() (waker, cleanup time.Time) {
	for _, f := range m.feeds {
		cleanup = earliest(cleanup, f.nextWake())
	}
	return m.alarm.next, cleanup
}

// NextWake returns when the machine needs a tick, for a timer or its grace period, a Waker, the cleanup of a Feed or an index.
func (m *machine) NextWake() time.Time {
	if m.commands.indexes.hasWork() {
		return time.Unix(0, immediately).UTC()
	}
	next := earliest(m.Deadlines())
	for i, f := range m.schedule.fields {
		if d, ok := f.first(); ok {
			g := &m.schedule.graces[i]
			next = earliest(next, time.Unix(0, min(g.fireTime(d.UnixNano), g.nextTick(d.UnixNano))).UTC())
		}
	}
	return next
}

// PendingTimers reports for the name of each Timer declaration whether it has pending timers. It is for replica comparison.
func (m *machine) PendingTimers() map[string]bool {
	pending := map[string]bool{}
	for _, f := range m.schedule.fields {
		_, pending[f.name] = f.first()
	}
	return pending
}

// earliest returns the earlier of two times, where the zero time means never.
func earliest(a, b time.Time) time.Time {
	if a.IsZero() {
		return b
	}
	if b.IsZero() || a.Before(b) {
		return a
	}
	return b
}
