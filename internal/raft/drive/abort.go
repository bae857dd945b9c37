package drive

import (
	"cmp"
	"fmt"

	"github.com/connectraft/connect/internal/raft/replica"
)

// finishLost ends the commands that the core has dropped without applying them here. A command whose entry was
// overwritten was surely not applied, and is retried if its caller has asked for that.
func (d *Driver) finishLost(lost replica.Lost) {
	for _, p := range lost.Proposals {
		c := p.(*Call)
		switch {
		case lost.Unknown:
			c.Finish(Result{}, UnknownOutcome(lost.Err.Error()))
		case lost.Err == replica.ErrWithdrawn:
			c.Finish(Result{}, ErrNoLeader)
		case lost.Err == replica.ErrOverwritten && c.Retry:
			c.Unclaim()
			d.retries = append(d.retries, c)
		case lost.Err == replica.ErrOverwritten || lost.Err == replica.ErrNotLeader:
			c.Finish(Result{}, &NotLeaderError{Leader: d.Leader.Load()})
		default:
			c.Finish(Result{}, lost.Err)
		}
	}
}

// failPendingOnRemoval ends all commands, reads and changes that wait in the core of a removed node, which no member answers any
// more. Commands that are in the log end as unknown: other members may have applied them.
func (d *Driver) failPendingOnRemoval() {
	err := fmt.Errorf("%w: group %d", ErrRemoved, d.ID)
	queued, placed := d.core.Pending()
	finishAll(queued, err)
	finishAll(placed, UnknownOutcome(err.Error()))
	for _, r := range d.core.PendingReads() {
		finishRead(r, err)
	}
	d.probing = d.CaughtUp.Load() // if not caught up, the node's own read has just ended, and must be sent again
	ends := d.core.PendingChanges()
	for i := range ends {
		ends[i].Err = cmp.Or(ends[i].Err, err)
	}
	d.failChanges(ends)
	d.Applier.scheduleSweep()
}

// failPendingOnStop ends everything that waits in the inbox and the core of a stopped group. Commands that are in the log end as
// unknown: other members may have applied them.
func (d *Driver) failPendingOnStop(in *Input) {
	err := d.StopError()
	finishAll(append(append(in.calls, in.retries...), d.retries...), err)
	d.retries = nil
	reads := in.reads
	if d.core != nil {
		for _, event := range in.funcs { // transfers and changes that were asked for too late end with the others
			d.runRecovering(event)
		}
		queued, placed := d.core.Pending()
		finishAll(queued, err)
		finishAll(placed, UnknownOutcome(err.Error()))
		reads = append(reads, d.core.PendingReads()...)
		d.failChanges(d.core.PendingChanges())
	}
	for _, r := range reads {
		finishRead(r, err)
	}
	for _, w := range d.transfers {
		w.done(err)
	}
	d.transfers = nil
}

// runRecovering runs event on the core of a stopped group, whose output is discarded. The core may have stopped with a panic,
// and may panic again.
func (d *Driver) runRecovering(event func(*replica.Replica)) {
	defer d.recover()
	event(d.core)
}

// Close ends all remaining calls, after the node has closed and its event loops have ended.
func (d *Driver) Close() {
	in := d.Events.Close()
	d.failPendingOnStop(&in)
}

// leave takes the group out of its event loop after Halt. ended is called once the log writer has handled everything
// that the group has put into the Ready channel. If that channel is full, a later turn continues.
func (d *Driver) leave(ended func()) {
	if ended != nil {
		d.onLeft = ended
	}
	if d.onLeft == nil {
		return
	}
	if !d.loop.hasCapacity() {
		d.waitForCapacity()
		return
	}
	d.Close()
	d.loop.removeAwake(d)
	d.core = nil
	d.loop.persist(Ready{Driver: d, OnFinal: d.onLeft})
	d.onLeft = nil
}
