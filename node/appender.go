package node

import (
	"errors"
	"time"

	"github.com/connectraft/connect/internal/raft/drive"
	"github.com/connectraft/connect/wal"
)

// appender is the log writer: one goroutine that takes everything waiting in the Ready channel,
// writes it with one write and one sync, and then delivers the responses in order.
type appender struct {
	node   *Node
	writer *drive.Writer
	// upkeep is work on the log that is not an append: truncation. It is bounded by the groups,
	// which have at most one each.
	upkeep *queue[func()]
	exited chan struct{}
}

func newAppender(n *Node) *appender {
	return &appender{node: n, writer: drive.NewWriter(n.drive), upkeep: newQueue[func()](),
		exited: make(chan struct{})}
}

// run ends when the Ready channel is closed.
func (a *appender) run() {
	defer close(a.exited)
	for {
		select {
		case r, ok := <-a.node.ready:
			if !ok {
				a.finish()
				return
			}
			if a.node.drive.Failed.Load() { // the log may be marked as out of date: see EndLife in package drive
				a.writer.Drop(r)
				continue
			}
			switch {
			case a.node.drive.Disk.Full():
				time.Sleep(saveDelay)
			case a.writer.Shared:
				yield() // what the other groups are about to ask for joins this write
			}
			a.writer.Collect(r, a.next)
			updates := a.writer.Updates()
			if err := a.append(updates); err != nil {
				a.node.fail(err)
				a.drain()
				return
			}
			a.node.logged(updates)
			a.writer.Deliver()
			a.node.transport.Flush()
		case <-a.upkeep.wake:
			a.maintain()
		}
	}
}

// saveDelay is how long a write waits for more to join it while the disk is full. Every write takes whole
// sectors, there is no next segment, and a node without room cannot follow members that have some.
const saveDelay = 10 * time.Millisecond

// next takes another Ready out of the channel if there is one.
func (a *appender) next() (drive.Ready, bool) {
	select {
	case r, ok := <-a.node.ready:
		return r, ok
	default:
		return drive.Ready{}, false
	}
}

// append writes to the log. While the disk has no room it waits for some: what raft has handed out
// cannot be taken back, and truncation may make room.
func (a *appender) append(updates []wal.Update) error {
	if len(updates) == 0 {
		return nil
	}
	for {
		begun := time.Now()
		err := a.node.wal().Append(updates, true)
		a.node.slow(StageLog, 0, begun)
		if !errors.Is(err, wal.ErrDiskFull) {
			a.node.drive.SetStopped(false)
			return err
		}
		a.node.drive.SetStopped(true)
		select {
		case <-a.upkeep.wake:
			a.maintain()
		case <-time.After(a.node.options.Tick):
		case <-a.node.stopping:
			return err
		}
	}
}

// maintain does the upkeep. The stage that asked for it hears of an error, and may only end a group with it; a log
// that was poisoned is that of all groups, also when none of them ever appends again.
func (a *appender) maintain() {
	for _, work := range a.upkeep.take() {
		work()
	}
	a.node.checkLog()
}

// later has work done after the next tick.
func (a *appender) later(work func()) {
	time.AfterFunc(a.node.options.Tick, func() { a.upkeep.put(work) })
}

// drain keeps the Ready channel moving after the log has failed.
func (a *appender) drain() {
	a.writer.Drop()
	for r := range a.node.ready {
		a.writer.Drop(r)
	}
}

// finish makes the last write of a node that closes.
func (a *appender) finish() {
	updates := a.node.drive.Commits()
	if len(updates) == 0 {
		return
	}
	if err := a.node.wal().Append(updates, true); err != nil {
		a.node.log.Warn("commit index not written at the end", "err", err)
	}
}
