package drive

import (
	"cmp"
	"fmt"

	"github.com/connectraft/connect/internal/engine/raft/replica"
)

// finishFailed fails the commands that the core has dropped without applying them. A command whose entry was overwritten was
// definitely not applied, and is retried if Call.Retry is set.
func (d *Driver) finishFailed(lost replica.FailedCommands) {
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

// failPendingOnRemoval fails all commands, reads and membership changes in the core of a removed node. Commands that are
// already in the log have an unknown outcome, because other members may have applied them.
func (d *Driver) failPendingOnRemoval() {
	err := fmt.Errorf("%w: group %d", ErrRemoved, d.ID)
	queued, placed := d.core.Pending()
	finishAll(queued, err)
	finishAll(placed, UnknownOutcome(err.Error()))
	failReads(d.core.PendingReads(), err)
	d.readProbeSent = d.CaughtUp.Load() // a pending probe was dropped above, and must be submitted again
	ends := d.core.PendingChanges()
	for i := range ends {
		ends[i].Err = cmp.Or(ends[i].Err, err)
	}
	d.failChanges(ends)
	d.Applier.scheduleSweep()
}

// failPendingOnStop fails all calls in the inbox and the core of a stopped group. Commands that are already in the log have
// an unknown outcome, because other members may have applied them.
func (d *Driver) failPendingOnStop(in *Input) {
	err := d.StopError()
	finishAll(append(append(in.calls, in.retries...), d.retries...), err)
	d.retries = nil
	reads := in.reads
	if d.core != nil {
		for _, event := range in.funcs { // registers late transfers and membership changes, so that they fail below
			d.runRecovering(event)
		}
		queued, placed := d.core.Pending()
		finishAll(queued, err)
		finishAll(placed, UnknownOutcome(err.Error()))
		reads = append(reads, d.core.PendingReads()...)
		d.failChanges(d.core.PendingChanges())
	}
	failReads(reads, err)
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

// Close fails all remaining calls. The event loop must no longer be running the group.
func (d *Driver) Close() {
	in := d.Events.Close()
	d.failPendingOnStop(&in)
	if d.IsDispatcher() {
		d.failQueued(func(*Call) bool { return true }, ErrClosed)
	}
}

// leave detaches the group from its event loop after Halt. done is called once the log writer has processed all of the
// group's appends. If the log writer's queue is full, resume calls leave again.
func (d *Driver) leave(done func()) {
	if done != nil {
		d.onLeft = done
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
	d.loop.persist(AppendRequest{Driver: d, OnFinal: d.onLeft})
	d.onLeft = nil
}
