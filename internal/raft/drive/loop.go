package drive

import (
	"sync/atomic"
	"time"

	"github.com/connectraft/connect/internal/raft/replica"
)

// Loop is an event loop without its goroutine: what it knows of the groups whose cores it calls. A pass is calls of
// Tick, Flush and Driver.Turn, and one of Finish at the end.
type Loop struct {
	node *Node
	env  LoopEnvironment

	awake   []*Driver // get ticks; each knows its place
	starved []*Driver // had no room in the Ready channel
	holding []*Driver // their cores hold something back
	busy    bool      // many did at the last Flush: see replica.Busy
	notes   []notes   // for the other nodes
	scratch replica.Scratch

	// unread counts the Readys of this loop that the log writer has not taken out of the Ready channel: at most quota,
	// so that putting one never blocks.
	unread atomic.Int64
	quota  int64
	waits  atomic.Bool // a group waits for room
}

// LoopEnvironment is what an event loop runs in.
type LoopEnvironment interface {
	// Persist puts a Ready into the Ready channel.
	Persist(Ready)
	// FlushAfter has Flush called after a while.
	FlushAfter(time.Duration)
	// Kick has a pass made soon. It may be called from any goroutine.
	Kick()
}

// NewLoop makes an event loop that may have so many Readys in the Ready channel.
func NewLoop(n *Node, quota int, env LoopEnvironment) *Loop {
	return &Loop{node: n, env: env, quota: int64(quota)}
}

// Tick ticks the groups that are awake. A group may leave the list in its tick, and the last one takes its place, so
// the list is walked from its end.
func (l *Loop) Tick() {
	hung := l.node.Disk.Hangs.Load()
	for i := len(l.awake) - 1; i >= 0; i-- {
		l.awake[i].tick(hung)
	}
}

// Finish ends a pass: groups that had no room in the Ready channel go on when there is some, and the other nodes hear
// of groups that quiesce or wake.
func (l *Loop) Finish() {
	if len(l.starved) > 0 && l.room() {
		starved := l.starved
		l.starved = nil
		for _, d := range starved {
			d.resume()
		}
	}
	l.sendNotes()
}

// addAwake puts a group on the list of those that get ticks.
func (l *Loop) addAwake(d *Driver) {
	if d.place == 0 {
		l.awake = append(l.awake, d)
		d.place = len(l.awake)
	}
}

// dropAwake takes a group off the list.
func (l *Loop) dropAwake(d *Driver) {
	if d.place == 0 {
		return
	}
	last := len(l.awake) - 1
	l.awake[d.place-1], l.awake[last].place = l.awake[last], d.place
	l.awake[last] = nil
	l.awake = l.awake[:last]
	d.place = 0
}

// room reports whether one more Ready fits the Ready channel. Without room a pass must be made when Taken says that
// there is some.
func (l *Loop) room() bool {
	if l.unread.Load() < l.quota {
		return true
	}
	l.waits.Store(true)
	return l.unread.Load() < l.quota
}

// taken is called by the log writer when it has taken a Ready of this loop out of the channel.
func (l *Loop) taken() {
	l.unread.Add(-1)
	if l.waits.Load() && l.waits.CompareAndSwap(true, false) {
		l.env.Kick()
	}
}

// put puts a Ready into the channel, for which there is room.
func (l *Loop) put(r Ready) {
	l.unread.Add(1)
	l.env.Persist(r)
}

// Unread returns how many Readys the log writer has not taken yet.
func (l *Loop) Unread() int64 { return l.unread.Load() }

// commitDelay is how long a leader may keep a commit index from its followers for the next entry to carry it: long
// enough for a group under load to have a next entry, and far below a tick, by which they may lag anyway.
const commitDelay = 5 * time.Millisecond

// busyDelay is the same while many groups write, and keep entries from members that no majority needs: long enough for
// several entries.
const busyDelay = 4 * commitDelay

// hold has the core of a group send soon what it holds back.
func (l *Loop) hold(d *Driver) {
	if d.holds {
		return
	}
	d.holds = true
	l.holding = append(l.holding, d)
	if len(l.holding) == 1 {
		delay := commitDelay
		if l.busy {
			delay = busyDelay
		}
		l.env.FlushAfter(delay)
	}
}

// Flush has the cores send what they hold back. Some may have begun to a moment ago.
func (l *Loop) Flush() {
	holding := l.holding
	l.holding = nil
	l.busy = len(holding) >= l.node.BusyGroups // a leader that writes always holds a commit index back
	for _, d := range holding {
		d.holds = false
		d.flush()
	}
	if l.holding == nil {
		clear(holding)
		l.holding = holding[:0]
	}
}
