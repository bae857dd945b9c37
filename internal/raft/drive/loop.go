package drive

import (
	"sync/atomic"
	"time"

	"github.com/connectraft/connect/internal/raft/replica"
)

// Loop is the state of an event loop, without its goroutine. In one pass the owner calls Tick, Flush and Driver.Step as
// needed, and then Finish.
type Loop struct {
	node *Node
	env  LoopEnvironment

	awake          []*Driver      // get ticks; Driver.place is the position in this list
	blocked        []*Driver      // had no room in the Ready channel
	unflushed      []*Driver      // their cores have deferred messages
	busy           bool           // many groups had deferred messages at the last Flush: see Replica.Busy
	quiesceBatches []quiesceBatch // for the other nodes
	scratch        replica.Scratch

	// unread counts the Readys of this loop that the log writer has not taken out of the Ready channel. It is at most
	// quota, so that put never blocks.
	unread    atomic.Int64
	quota     int64
	needsKick atomic.Bool // a group waits for room
}

// LoopEnvironment is what an event loop runs in.
type LoopEnvironment interface {
	// Persist puts a Ready into the Ready channel.
	Persist(Ready)
	// FlushAfter schedules a call of Flush, which may also come sooner.
	FlushAfter(time.Duration)
	// Kick schedules a pass. It may be called from any goroutine.
	Kick()
}

// NewLoop makes an event loop that may have quota Readys in the Ready channel at once.
func NewLoop(n *Node, quota int, env LoopEnvironment) *Loop {
	return &Loop{node: n, env: env, quota: int64(quota)}
}

// Tick ticks the groups that are awake. A group may leave the list in its tick, and the last one takes its place, so
// the list is walked from its end.
func (l *Loop) Tick() {
	hung := l.node.Disk.Stalled.Load()
	for i := len(l.awake) - 1; i >= 0; i-- {
		l.awake[i].tick(hung)
	}
}

// Finish ends a pass. It resumes the groups that waited for room in the Ready channel, if there is room now, and tells
// the other nodes which groups have quiesced or woken.
func (l *Loop) Finish() {
	if len(l.blocked) > 0 && l.hasCapacity() {
		starved := l.blocked
		l.blocked = nil
		for _, d := range starved {
			d.resume()
		}
	}
	l.sendQuiesceBatches()
}

// addAwake puts a group on the list of those that get ticks.
func (l *Loop) addAwake(d *Driver) {
	if d.awakePosition == 0 {
		l.awake = append(l.awake, d)
		d.awakePosition = len(l.awake)
	}
}

// removeAwake removes a group from the list of those that get ticks.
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

// hasCapacity reports whether one more Ready fits the Ready channel. If not, taken schedules a pass once there is room.
func (l *Loop) hasCapacity() bool {
	if l.unread.Load() < l.quota {
		return true
	}
	l.needsKick.Store(true)
	return l.unread.Load() < l.quota
}

// readyDequeued is called by the log writer when it has taken a Ready of this loop out of the channel.
func (l *Loop) readyDequeued() {
	l.unread.Add(-1)
	if l.needsKick.Load() && l.needsKick.CompareAndSwap(true, false) {
		l.env.Kick()
	}
}

// persist puts a Ready into the channel. The caller has checked room.
func (l *Loop) persist(r Ready) {
	l.unread.Add(1)
	l.env.Persist(r)
}

// Unread returns how many Readys the log writer has not taken yet.
func (l *Loop) Unread() int64 { return l.unread.Load() }

// commitDelay is how long a leader may defer a new commit index so that the next entry can carry it. That is long
// enough for a group under load to have a next entry, and far less than a tick, by which followers may lag anyway.
const commitDelay = 5 * time.Millisecond

// busyDelay replaces commitDelay while many groups write. Leaders then also defer entries for members that the majority
// does not need, and the delay is long enough to collect several entries.
const busyDelay = 4 * commitDelay

// scheduleFlush schedules a Flush for a group whose core has deferred messages.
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

// Flush has the cores send their deferred messages, including those that were deferred only a moment ago.
func (l *Loop) Flush() {
	holding := l.unflushed
	l.unflushed = nil
	l.busy = len(holding) >= l.node.BusyGroups // a leader that writes always has a deferred commit index
	for _, d := range holding {
		d.needsFlush = false
		d.flush()
	}
	if l.unflushed == nil {
		clear(holding)
		l.unflushed = holding[:0]
	}
}
