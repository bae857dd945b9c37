package drive

import (
	"sync/atomic"
	"time"

	"github.com/connectraft/connect/internal/engine/raft/replica"
)

// Loop is the state of an event loop. The goroutine that runs it is in node/stages.go. In each iteration, that goroutine
// calls Tick, Flush and Driver.Step as needed, and then Finish.
//
// Invariant: queuedAppends <= queuedAppendsMax, so sending to the log writer's queue never blocks the event loop.
type Loop struct {
	node *Node
	env  LoopEnvironment

	// awake lists the groups that receive ticks, that is, the groups that are not quiesced.
	awake []*Driver
	// blocked lists the groups that are waiting for capacity in the log writer's queue.
	blocked []*Driver
	// unflushed lists the groups whose cores have deferred messages or held commands.
	unflushed []*Driver
	// busy is true if at least Options.BusyGroups groups were unflushed at the last Flush.
	busy   bool
	rounds rounds
	// quiesceBatches holds the quiesce and wake frames that Finish sends.
	quiesceBatches []quiesceBatch
	scratch        replica.Scratch

	// queuedAppends counts this loop's requests in the log writer's queue.
	queuedAppends    atomic.Int64
	queuedAppendsMax int64
	// needsKick is set if the log writer must wake the loop when the channel has capacity again.
	needsKick atomic.Bool
}

// LoopEnvironment provides the channel and the timers of an event loop.
type LoopEnvironment interface {
	// Persist sends a request to the log writer's queue. The log writer receives it and calls [Writer.Collect].
	Persist(AppendRequest)
	// FlushAfter schedules a call of Flush, which may also come sooner.
	FlushAfter(time.Duration)
	// Kick schedules a loop iteration. It may be called from any goroutine.
	Kick()
}

// NewLoop returns an event loop that may have up to quota requests in the log writer's queue. The first loop of a node must
// also call Node.OnTick.
func NewLoop(n *Node, quota int, env LoopEnvironment) *Loop {
	l := &Loop{node: n, env: env, queuedAppendsMax: int64(quota)}
	if n.shardView.loop == nil {
		n.shardView.loop = l
	}
	return l
}

// Tick ticks the groups that are awake. It iterates backwards, because a group that quiesces is swapped with the last
// element.
func (l *Loop) Tick() {
	stalled := l.node.Disk.Stalled.Load()
	for i := len(l.awake) - 1; i >= 0; i-- {
		l.awake[i].tick(stalled)
	}
}

// Finish completes a loop iteration. It resumes blocked groups if the log writer's queue has capacity, starts the next round of
// proposals if it is due, and notifies peers of the groups that have quiesced, woken or elected a leader.
func (l *Loop) Finish() {
	if len(l.blocked) > 0 && l.hasCapacity() {
		blocked := l.blocked
		l.blocked = nil
		l.rounds.starting = true // otherwise the followers would take the capacity that the leaders have waited for
		for _, d := range blocked {
			d.resume()
		}
		l.rounds.starting = false
	}
	l.advanceRound()
	if view := &l.node.shardView; view.loop == l && view.isUrgent.Load() {
		view.isUrgent.Store(false)
		l.node.ShardManager.UpdateGossip()
	}
	l.sendQuiesceBatches()
}

// addAwake starts ticking a group.
func (l *Loop) addAwake(d *Driver) {
	if d.awakePosition == 0 {
		l.awake = append(l.awake, d)
		d.awakePosition = len(l.awake)
	}
}

// removeAwake stops ticking a group.
func (l *Loop) removeAwake(d *Driver) {
	if d.awakePosition == 0 {
		return
	}
	last := len(l.awake) - 1
	l.awake[d.awakePosition-1], l.awake[last].awakePosition = l.awake[last], d.awakePosition
	l.awake[last] = nil
	l.awake = l.awake[:last]
	d.awakePosition = 0
}

// hasCapacity reports whether the log writer's queue can accept another request. If not, requestDequeued wakes the loop once it can.
func (l *Loop) hasCapacity() bool {
	if l.queuedAppends.Load() < l.queuedAppendsMax {
		return true
	}
	l.needsKick.Store(true)
	return l.queuedAppends.Load() < l.queuedAppendsMax
}

// requestDequeued is called by the log writer when it receives one of this loop's requests.
func (l *Loop) requestDequeued() {
	l.queuedAppends.Add(-1)
	if l.needsKick.Load() && l.needsKick.CompareAndSwap(true, false) {
		l.env.Kick()
	}
}

// persist sends r to the log writer, which continues in [Writer.Collect]. The caller must have checked hasCapacity.
func (l *Loop) persist(r AppendRequest) {
	l.queuedAppends.Add(1)
	l.env.Persist(r)
}

// QueuedAppends returns the number of this loop's requests in the log writer's queue.
func (l *Loop) QueuedAppends() int64 { return l.queuedAppends.Load() }

// commitDelay is how long a leader may delay announcing a new commit index, in order to piggyback it on the next MsgApp. A
// group under load has another entry within this time. The delay is much shorter than a tick.
const commitDelay = 5 * time.Millisecond

// busyDelay replaces commitDelay while many groups are writing. Leaders then also delay entries for followers that are not
// needed for a quorum, so that several entries share one message.
const busyDelay = 4 * commitDelay

// scheduleFlush schedules a Flush for a group whose core has deferred messages or held commands.
func (l *Loop) scheduleFlush(d *Driver) {
	if d.needsFlush {
		return
	}
	d.needsFlush = true
	l.unflushed = append(l.unflushed, d)
	if len(l.unflushed) == 1 {
		delay := commitDelay
		if l.busy {
			delay = busyDelay
		}
		l.env.FlushAfter(delay)
	}
}

// Flush sends all deferred messages, regardless of how long they have been deferred. It also ends the current round of
// proposals.
func (l *Loop) Flush() {
	holding := l.unflushed
	l.unflushed, l.rounds.current = nil, nil
	l.busy = len(holding) >= l.node.BusyGroups // a leader that writes always schedules a flush
	for _, d := range holding {
		d.needsFlush = false
		d.flush()
	}
	if l.unflushed == nil {
		clear(holding)
		l.unflushed = holding[:0]
	}
}
