package drive

import (
	"cmp"
	"slices"
	"sync/atomic"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/raft/replica"
)

// applyBacklog estimates how long the committed, unapplied commands will take. The event loop samples the apply stage once per tick,
// so a command costs no clock reading, and a pause of the process, which drops ticks, does not count.
//
// The stage is behind if it has not finished the commands that were queued by the previous tick. Only such ticks count as work.
type applyBacklog struct {
	// queued counts the commands passed to the apply stage, and queuedIndex is the last of their entries.
	queued      int64
	queuedIndex uint64
	// lastQueued and lastDone are queued and Applier.Commands as of the previous tick.
	lastQueued, lastDone int64
	// waited is the time that the stage has been behind since it last finished a command.
	waited time.Duration
	// samples describes the latest ticks in which commands have finished, newest first.
	samples [8]applySample

	// Any goroutine may read the remaining fields.
	duration atomic.Int64
	// capacity is the number of commands that take a third of the request timeout, or 0 if their cost is negligible.
	capacity atomic.Int64
	// writeLimit is valid until Applier.Commands reaches limitedUntil.
	writeLimit, limitedUntil atomic.Int64
	// recoveredAt is the tick at which RecoveryLimit ends.
	recoveredAt atomic.Int64
}

type applySample struct {
	took     time.Duration
	commands int64
}

// add counts the commands of a task, which may be nil, and returns the new total.
func (b *applyBacklog) add(task *replica.Apply) int64 {
	if task != nil {
		for _, e := range task.Entries {
			if e.GetType() == pb.EntryNormal && len(e.GetData()) > 0 {
				entry, _ := replica.Unpack(e.GetData()) // the apply stage reports a malformed entry
				b.queued += int64(entry.Commands)
			}
			b.queuedIndex = e.GetIndex()
		}
	}
	return b.queued
}

// commandCost returns the mean time per command. It omits the longest sample, so that one slow command or snapshot has no effect.
func (b *applyBacklog) commandCost() time.Duration {
	var sum, longest applySample
	for _, s := range b.samples {
		sum = applySample{sum.took + s.took, sum.commands + s.commands}
		if s.took > longest.took {
			longest = s
		}
	}
	return (sum.took - longest.took) / time.Duration(max(1, sum.commands-longest.commands))
}

// commandsWithin returns how many commands start within d, or 0 if their cost is negligible.
func (b *applyBacklog) commandsWithin(d time.Duration) int64 {
	if cost := b.commandCost(); cost > 0 {
		return int64(d/cost) + 1
	}
	return 0
}

// tickBacklog updates the estimate, and the limit that follows from it.
func (d *Driver) tickBacklog() {
	a, b, now := d.Applier, &d.applyBacklog, d.Node.Peers.Ticks()
	done, applied := a.Commands.Load(), a.Applied()
	isBehind := done < b.lastQueued && applied < b.queuedIndex
	if isBehind {
		b.waited += d.Node.Tick
	}
	if done > b.lastDone {
		copy(b.samples[1:], b.samples[:])
		b.samples[0], b.waited = applySample{b.waited, done - b.lastDone}, 0
		b.capacity.Store(b.commandsWithin(d.Node.RequestTimeout / 3))
		if isBehind {
			a.progressAt.Store(now) // a long task that makes progress is not stalled
		}
	}
	b.lastQueued, b.lastDone = b.queued, done
	if !isBehind {
		b.duration.Store(0)
		return
	}
	// Raft limits the queued bytes. Assume that the other committed entries resemble the queued ones.
	scale := float64(max(d.Commit.Load(), b.queuedIndex)-applied) / float64(b.queuedIndex-applied)
	work := time.Duration(scale*float64(b.queued-done)) * b.commandCost()
	b.duration.Store(int64(max(work, b.waited)))

	// The limit starts below the capacity, so that it stays in force throughout an overload. It ends with the commands that
	// caused it, because they may be much cheaper than estimated.
	if timeout := d.Node.RequestTimeout; timeout > 0 && work > timeout/4 {
		limit := b.capacity.Load()
		if slices.ContainsFunc(b.samples[:], func(s applySample) bool { return s.took > timeout/4 }) {
			// Cheap commands pile up behind a slow one and inflate the capacity, so it must not raise the current limit.
			limit = min(limit, cmp.Or(d.RecoveryLimit(), limit))
		}
		if work > timeout*3/4 { // writes from before the limit have used up the time
			limit = 1
		}
		b.writeLimit.Store(limit)
		b.limitedUntil.Store(b.queued)
		b.recoveredAt.Store(now + int64(timeout/d.Node.Tick))
	}
}

// ApplyBacklog returns the estimated time to apply the committed entries. It is at least the time for which they have made no progress.
func (d *Driver) ApplyBacklog() time.Duration {
	if d.Applier.Applied() >= d.Commit.Load() || d.Failure() != nil { // a quiesced or stopped group gets no ticks
		return 0
	}
	return time.Duration(d.applyBacklog.duration.Load())
}

// WriteLimit returns how many writes may be in flight while this replica is overloaded, and otherwise 0.
func (d *Driver) WriteLimit() int64 {
	if d.Applier.Commands.Load() >= d.applyBacklog.limitedUntil.Load() {
		return 0
	}
	return d.applyBacklog.writeLimit.Load()
}

// RecoveryLimit is WriteLimit for callers that wait or retry. Admitting them all as soon as the backlog is empty would start the next
// overload. So for up to a request timeout, the limit instead grows by one with each applied command, up to WriteCapacity.
func (d *Driver) RecoveryLimit() int64 {
	b := &d.applyBacklog
	applied := d.Applier.Commands.Load() - b.limitedUntil.Load()
	if applied < 0 {
		return b.writeLimit.Load()
	}
	if d.Node.Peers.Ticks() >= b.recoveredAt.Load() {
		return 0
	}

	limit := b.writeLimit.Load() + applied
	return min(limit, cmp.Or(d.WriteCapacity(), limit))
}

// WriteCapacity returns how many writes this replica applies in a third of the request timeout, or 0 if there is no such bound.
func (d *Driver) WriteCapacity() int64 { return d.applyBacklog.capacity.Load() }
