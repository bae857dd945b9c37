package drive

import (
	"cmp"
	"fmt"

	"github.com/connectraft/connect/internal/raft/replica"
)

// finishLost ends commands that left the core without being applied here. Those that surely were not are tried again
// when their caller has asked for it.
func (d *Driver) finishLost(lost replica.Lost) {
	for _, p := range lost.Proposals {
		c := p.(*Call)
		switch {
		case lost.Unknown:
			c.Finish(Result{}, UnknownFor(lost.Err.Error()))
		case lost.Err == replica.ErrWithdrawn:
			c.Finish(Result{}, ErrNoLeader)
		case lost.Err == replica.ErrOverwritten && c.Retry:
			c.Release()
			d.retries = append(d.retries, c)
		case lost.Err == replica.ErrOverwritten || lost.Err == replica.ErrNotLeader:
			c.Finish(Result{}, &NotLeaderError{Leader: d.Leader.Load()})
		default:
			c.Finish(Result{}, lost.Err)
		}
	}
}

// endHeld ends what the core of a node that was removed holds: no member answers it any more. What is in the log may have
// been applied elsewhere.
func (d *Driver) endHeld() {
	err := fmt.Errorf("%w: group %d", ErrRemoved, d.ID)
	queued, placed := d.core.Pending()
	finishAll(queued, err)
	finishAll(placed, UnknownFor(err.Error()))
	for _, r := range d.core.PendingReads() {
		finishRead(r, err)
	}
	d.probing = d.CaughtUp.Load() // else the node's own read was among them
	ends := d.core.PendingChanges()
	for i := range ends {
		ends[i].Err = cmp.Or(ends[i].Err, err)
	}
	d.endChanges(ends)
	d.Applier.sweepSoon()
}

// refuse ends everything that waits in the inbox and the core of a group that has stopped. What is in the log may have
// been applied elsewhere.
func (d *Driver) refuse(in *Input) {
	err := d.StopError()
	finishAll(append(append(in.calls, in.retries...), d.retries...), err)
	d.retries = nil
	reads := in.reads
	if d.core != nil {
		for _, event := range in.events { // transfers and changes that were asked for too late end with the others
			d.tell(event)
		}
		queued, placed := d.core.Pending()
		finishAll(queued, err)
		finishAll(placed, UnknownFor(err.Error()))
		reads = append(reads, d.core.PendingReads()...)
		d.endChanges(d.core.PendingChanges())
	}
	for _, r := range reads {
		finishRead(r, err)
	}
	for _, w := range d.transfers {
		w.end(err)
	}
	d.transfers = nil
}

// tell calls event with the core of a group that has stopped, from which nothing leaves any more. It may panic once more.
func (d *Driver) tell(event func(*replica.Replica)) {
	defer d.recover()
	event(d.core)
}

// Close ends what is left when the node has closed and its event loops have ended.
func (d *Driver) Close() {
	in := d.Shell.Close()
	d.refuse(&in)
}

// leave gives the group up after Halt, and calls ended when the log writer has done all that was put into the Ready
// channel for it. It may have to wait for room there.
func (d *Driver) leave(ended func()) {
	if ended != nil {
		d.ended = ended
	}
	if d.ended == nil {
		return
	}
	if !d.loop.room() {
		d.starve()
		return
	}
	d.Close()
	d.loop.dropAwake(d)
	d.core = nil
	d.loop.put(Ready{Driver: d, Last: d.ended})
	d.ended = nil
}
