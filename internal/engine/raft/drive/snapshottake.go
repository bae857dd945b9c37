package drive

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/connectraft/connect/internal/engine/contract"
	"github.com/connectraft/connect/internal/engine/rollout"
)

// Every member takes snapshots of its own state:
//
//  1. After each task, maybeSnapshot checks whether a snapshot is due.
//  2. takeSnapshot captures a view of the state (apply/snapshot.go). A blocking snapshot first waits for its turn.
//  3. A snapshotJob writes the view to a new file (snap/writer.go), and fsyncs it in the background.
//  4. The result returns to the apply stage as a task. finishSnapshot publishes the file as the newest snapshot.
//  5. compact removes older snapshots and compacts the log (snapshots.go).
//
// An on-disk state machine is durable without snapshots, so it takes one only when a follower needs it.
// snapshotsend.go describes how a snapshot is sent and installed.

// maybeSnapshot takes a snapshot if enough of the log has been applied since the last one, or if a follower or a caller of
// RequestSnapshot is waiting. isNewRequest is true if the current task requests a snapshot for a follower.
func (a *Applier) maybeSnapshot(isNewRequest bool) {
	g, o := a.group, &a.group.Node.Options
	if isNewRequest {
		g.Snapshots.requestQueued.Store(false) // cleared first, because a later request may need a newer snapshot
		a.followerWaiting = true
		a.firstPeerRequestAt = cmp.Or(a.firstPeerRequestAt, max(1, g.Node.Peers.Ticks()))
	}
	if a.Applied() == 0 || a.snapshotting {
		return // checked again after the next task
	}
	// An on-disk state machine is snapshotted only for a follower, and only from a committed transaction. If the request is skipped
	// here, raft repeats it.
	onDisk := g.DiskState != nil
	if onDisk && (!isNewRequest || a.PersistedIndex() != a.Applied()) {
		return
	}
	if a.followerWaiting && g.Snapshots.sendable(a.Membership().ConfState) != nil {
		a.followerWaiting = false // a usable snapshot was taken after the request
	}
	overThreshold := a.entriesSince >= a.snapshotEntries() || a.bytesSince >= o.SnapshotBytes
	// An outdated snapshot is replaced as if on request, because a leader would otherwise wait for the log to grow.
	isInexact := a.snapshotOutdatedAt != 0 && g.Format() >= a.snapshotOutdatedAt
	isOutdated := isInexact && !onDisk && !g.HasUserRestore
	due := !onDisk && (overThreshold || a.repeatsSnapshot || isOutdated)
	hasWaiters := a.followerWaiting || len(a.snapshotWaiters) > 0
	if isWanted := due || hasWaiters; isWanted && !a.awaitsReplayCheck(hasWaiters) {
		a.takeSnapshot(hasWaiters || isOutdated)
	} else {
		a.reportDemand(snapshotDemand{})
	}
}

// nextExactFormat returns the first level whose snapshots may preserve more than those of f.
func nextExactFormat(f rollout.Format) rollout.Format { return max(f+1, contract.ExactFormat) }

// takeSnapshot starts a snapshot of the applied state, unless it has to wait for its turn. The result
// arrives in finishSnapshot.
func (a *Applier) takeSnapshot(isRequested bool) {
	g := a.group
	start := g.Node.Clock.Now().Mono
	view, hasTurn := a.state.Capture(nil), false
	if view.Kind == contract.Frozen {
		a.reportDemand(snapshotDemand{}) // an earlier attempt may have scheduled a blocking snapshot
	} else if view, hasTurn = a.captureInTurn(isRequested); !hasTurn {
		return
	}

	// Reset the triggers even if this attempt fails. Raft repeats its request, and a periodic snapshot waits for another interval.
	a.followerWaiting, a.repeatsSnapshot = false, false
	a.snapshotOutdatedAt = nextExactFormat(g.Format())
	if g.DiskState == nil {
		a.entriesSince, a.bytesSince = 0, 0
	}

	job := a.newSnapshotJob(view)
	job.writeIfLive()
	job.paused = time.Duration(g.Node.Clock.Now().Mono - start)
	g.Snapshots.applyBlockedTotal.Add(int64(job.paused))
	if view.Kind != contract.Frozen {
		// The tick count excludes time during which the host was suspended.
		pause, index := min(job.paused, time.Duration(a.stalledTicks()+1)*g.Node.Tick), a.Applied()
		g.reportSnapshot(func(d *Driver) { d.onPauseEnded(view.Kind, pause, index) })
	}

	a.snapshotting = true
	a.stateCommits.snapshotIndex = a.Applied()
	g.ApplyStage.RunInBackground(func() {
		job.complete()
		job.took = time.Duration(g.Node.Clock.Now().Mono - start)
		// The result passes through the event loop, so that it cannot overtake the reports above.
		g.reportSnapshot(func(*Driver) { g.ApplyStage.Enqueue(Task{snapshotDone: job}) })
	})
}

// captureInTurn pauses apply for a blocking snapshot, and returns a Copied or a Live view. If the
// snapshot has to wait, hasTurn is false, and the event loop queues a task when that changes.
func (a *Applier) captureInTurn(isRequested bool) (view contract.View, hasTurn bool) {
	g, s := a.group, a.group.blockingSnapshot()
	isAlone := slices.Equal(AllIDs(a.Membership().ConfState), []uint64{g.Node.ID()})
	if s.phase == phaseCatchingUp {
		return view, false
	}
	if s.phase != phaseStarting && !isAlone && !g.Node.isShortPause(s.expectedPause()) {
		a.reportDemand(a.currentDemand(isRequested))
		return view, false
	}

	a.demand = snapshotDemand{}
	g.reportSnapshot((*Driver).onPauseStarted)
	view = a.state.Capture(a.reserveCopy)
	if view.Kind == contract.Copied || s.copyPause == 0 {
		return view, true
	}

	// The member expected a copy, but has to write the state, which takes much longer. The others have
	// the same state, and usually the same memory limit, so without permits they would all pause together.
	g.reportSnapshot((*Driver).onCopyFailed)
	if s.hasPermit || isAlone {
		return view, true
	}
	g.reportSnapshot(func(d *Driver) { d.enterPhase(phaseIdle) })
	a.reportDemand(a.currentDemand(isRequested))
	return view, false
}

// reserveCopy implements contract.Reserve.
func (a *Applier) reserveCopy(bytes int64) (release func()) {
	if heap := a.group.Node.Memory.Heap; heap != nil && !a.hasDroppedCopy {
		return heap.ReserveCopy(bytes)
	}
	return nil
}

// currentDemand describes a snapshot that is due.
func (a *Applier) currentDemand(isRequested bool) snapshotDemand {
	byEntries := int64(a.entriesSince / max(1, a.snapshotEntries()))
	byBytes := a.bytesSince / max(1, a.group.Node.SnapshotBytes)
	return snapshotDemand{isDue: true, isRequested: isRequested, intervals: max(byEntries, byBytes)}
}

// reportDemand passes a changed demand for a blocking snapshot to the event loop.
func (a *Applier) reportDemand(demand snapshotDemand) {
	if demand != a.demand {
		a.demand = demand
		a.group.reportSnapshot(func(d *Driver) { d.onDemand(demand) })
	}
}

// finishSnapshot publishes a snapshot that has become durable, or reports its failure.
func (a *Applier) finishSnapshot(job *snapshotJob) {
	g, m, err := a.group, &job.manifest, job.err
	a.snapshotting = false
	isDropped := IsAny(err, errCopyDropped, contract.ErrCopyIsShared)
	if isDropped {
		a.hasDroppedCopy = true
		g.Logger.Info("dropped the snapshot's copy; taking a blocking snapshot instead",
			"reason", err, "paused", job.paused)
	}
	a.repeatsSnapshot = isDropped || errors.Is(err, ErrDryRun)
	if a.repeatsSnapshot {
		return // maybeSnapshot takes the snapshot again
	}

	if err == nil {
		err = a.publishSnapshot(m.Index)
	}
	if err != nil {
		a.failSnapshot(err)
		return
	}

	a.snapshotFailures, a.hasDroppedCopy = 0, false
	// stood_still is how long apply was paused. The key is part of the JSON log format.
	g.Logger.Info("snapshot taken", "index", m.Index, "bytes", m.Size, "took", job.took,
		"stood_still", job.paused, "copied", job.view.Kind == contract.Copied)
	g.Snapshots.lastTook.Store(int64(job.took))
	g.Observer.Emit(Notification{Kind: SnapshotTaken, Index: m.Index, Term: m.Term, Bytes: m.Size,
		Took: job.took, Paused: job.paused})
}

// snapshotWaiter is a pending call of RequestSnapshot.
type snapshotWaiter struct {
	index uint64 // the lowest acceptable snapshot index
	done  func(index uint64, err error)
}

// RequestSnapshot takes a snapshot, unless the newest one is usable and covers all applied entries. done is called once,
// with the index of the durable snapshot. A snapshot received from the leader can also satisfy the request.
func (g *Group) RequestSnapshot(done func(index uint64, err error)) {
	if !g.ApplyStage.Enqueue(Task{snapshotWaiter: done}) {
		done(0, g.StopError())
	}
}

// notifyWaiters completes the waiters that the newest snapshot satisfies. If err is not nil, the other waiters fail with it.
func (a *Applier) notifyWaiters(err error) {
	newest, stale := a.group.Snapshots.index(), a.group.Snapshots.stale.Load()
	a.snapshotWaiters = slices.DeleteFunc(a.snapshotWaiters, func(w snapshotWaiter) bool {
		switch {
		case w.index <= newest && !stale: // a stale snapshot may be corrupt
			w.done(newest, nil)
		case err != nil:
			w.done(0, err)
		default:
			return false
		}
		return true
	})
}

// failSnapshot reports a failed snapshot. The log is not compacted.
//
// Raft repeats its request with every heartbeat, and repeated blocking snapshots would starve apply. So after the third
// consecutive failure, raft's requests are ignored for an exponentially growing period.
func (a *Applier) failSnapshot(err error) {
	pause := a.group.Node.backoffTicks(max(a.snapshotFailures-1, 0))
	a.group.Snapshots.backoffUntil.Store(a.group.Node.Peers.Ticks() + int64(pause))
	a.snapshotFailures++
	if !errors.Is(err, ErrClosed) {
		a.group.Logger.Error("failed to take snapshot", "error", err)
		a.group.Observer.Emit(Notification{Kind: SnapshotFailed, Detail: "failed to take snapshot: " + err.Error()})
	}
	a.notifyWaiters(fmt.Errorf("node: group %d: failed to take snapshot: %w", a.group.ID, err))
}
