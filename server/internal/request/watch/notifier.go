package watch

import (
	"cmp"
	"container/list"
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/connectraft/connect/internal/engine/shard"
	"github.com/connectraft/connect/node"
)

// notifier executes the watched reads of one group and notifies their watchers. It exists while the group has watchers.
//
// Each round collects the stale reads and executes them in batches, interleaved with writes. The initial read for a new watcher
// runs immediately, outside a round.
type notifier struct {
	hub     *Hub
	key     notifierKey
	group   *node.Group
	ctx     context.Context
	cancel  context.CancelFunc
	wake    chan struct{} // signals run
	joined  chan struct{} // signals confirm
	changes changeSet
	// dispatcher is nil unless the group is a shard or the watchers are waiters. upstream is set if a peer serves them; see proxy.go.
	dispatcher *node.Group
	upstream   *peerStream
	// leaderChanged wakes monitor.
	leaderChanged chan struct{}
	// isRunning is true while runBatch waits for its reads.
	isRunning atomic.Bool

	// Guarded by hub.mu:
	reads         map[string]*read // by read.key
	joining       list.List        // watchers waiting for a confirmation
	confirmed     []*watcher       // watchers waiting for their first response
	isConfirmed   bool             // a periodic confirmation succeeded since the last round started
	confirmations int64            // number of confirmed rounds
	generation    string
	validAt       uint64    // all responses are valid at this index, or at their read's index if that is higher
	confirmedAt   time.Time // time of the last confirmation, initially the creation time
	caughtUpAt    time.Time // time of the last confirmation by the local replica, or zero
	canceled      []uint64  // the tags that the proxy has yet to cancel
	isBroken      bool      // upstream has failed

	waiterLines

	// Owned by run:
	round round
}

// round is one pass over the stale reads.
type round struct {
	due         []*read // reads not yet executed
	front       int     // if positive, limits the first batch; see scheduleWaitersLocked
	isOpen      bool
	index       uint64 // due covers all changes up to this index
	minIndex    uint64 // responses must reflect at least this index
	isConfirmed bool   // the node was up to date before index was applied
}

func (n *notifier) run() {
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	for n.ctx.Err() == nil {
		n.serveConfirmed()
		pause, hasWork := n.step()
		if hasWork && pause <= 0 {
			continue
		}
		if timer.Stop(); hasWork {
			timer.Reset(pause)
		}
		select {
		case <-n.wake:
		case <-timer.C:
		case <-n.ctx.Done():
		}
	}
}

// serveConfirmed sends new watchers their first responses.
func (n *notifier) serveConfirmed() {
	h := n.hub
	h.mu.Lock()
	added := n.confirmed
	n.confirmed = nil
	var reads []*read
	addedByRead := map[*read][]*watcher{}
	for _, w := range added {
		if r := w.read; r != nil && r.notifier == n {
			if addedByRead[r] == nil {
				reads = append(reads, r)
			}
			addedByRead[r] = append(addedByRead[r], w)
		}
	}
	h.mu.Unlock()
	for minIndex := n.minIndex(); len(reads) > 0; {
		var batch []*read
		batch, reads = cutBatch(reads)
		n.runBatch(batch, minIndex)
		h.mu.Lock()
		for _, r := range batch {
			r.serveLocked(addedByRead[r])
		}
		h.mu.Unlock()
	}
}

// step runs the next batch of a round if the budget allows it. Otherwise it returns how long to wait.
func (n *notifier) step() (pause time.Duration, hasWork bool) {
	h, now := n.hub, time.Now()
	bucket, factor := &h.mu.work, time.Duration(costFactor)
	if n.key.hasWaiters {
		bucket, factor = &h.mu.waiterWork, waiterCostFactor
	}
	h.mu.Lock()
	hasWork = n.round.isOpen || n.isConfirmed || n.hasWaitersChanged || n.hasChanges()
	if hasWork && !n.key.hasWaiters {
		h.extendPauseLocked(now)
	}
	pause = bucket.pause(now)
	if !hasWork && len(n.postponed) > 0 {
		pause, hasWork = max(pause, n.postponedWork.pause(now)), true
	}
	h.mu.Unlock()
	if !hasWork || pause > 0 {
		return pause, hasWork
	}
	isFirstWaiter := !n.round.isOpen && n.key.hasWaiters
	if !n.round.isOpen {
		n.openRound()
	}
	batch, _ := cutBatch(n.round.due)
	if isFirstWaiter && n.round.front > 0 {
		batch = batch[:min(n.round.front, len(batch))]
	}
	n.round.due = n.round.due[len(batch):]
	for _, r := range batch {
		r.isDue = false
	}
	work := n.runBatch(batch, n.round.minIndex)
	if len(batch) > 0 { // a round that only follows a confirmation may be empty
		work += batchCost
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	bucket.spend(time.Now(), factor*work)
	if len(n.round.due) == 0 {
		n.closeRoundLocked()
	} else if isFirstWaiter {
		n.grantTurnsLocked()
	}
	return 0, true
}

func (n *notifier) hasChanges() bool {
	n.changes.Lock()
	defer n.changes.Unlock()
	return len(n.changes.stale) > 0 || n.changes.isAllStale.Load()
}

// openRound collects the stale reads. The order matters: the apply stage reports the changes of an entry before it publishes the
// entry's index.
func (n *notifier) openRound() {
	h := n.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	n.round = round{isOpen: true, isConfirmed: n.isConfirmed, index: n.group.Applied()}
	n.isConfirmed = false
	add := func(r *read) {
		if !r.isDue && len(r.watchers) > 0 {
			r.isDue, n.round.due = true, append(n.round.due, r)
		}
	}
	n.changes.Lock()
	stale := n.changes.stale
	n.changes.stale = nil
	n.changes.Unlock()
	for _, r := range stale {
		add(r)
	}
	if isAll := n.changes.isAllStale.Swap(false); isAll || n.round.isConfirmed {
		for _, r := range n.reads {
			if isAll || r.isVolatile {
				add(r)
			}
		}
	}
	if n.key.hasWaiters {
		n.round.front = n.scheduleWaitersLocked()
	}
	n.round.minIndex = n.minIndex()
}

// minIndex returns the index of the latest change reported by the apply stage, which may still be applying that entry. An on-disk
// state serves reads from its last commit, and commits first if that is older than the requested index. All batches of a round use
// the same index, so that they share one commit.
func (n *notifier) minIndex() uint64 { return max(n.group.Applied(), n.changes.changedAt.Load()) }

// closeRoundLocked completes a round. After a confirmation, it sends progress notifications to the watchers that requested them.
func (n *notifier) closeRoundLocked() {
	isConfirmed := n.round.isConfirmed
	n.grantTurnsLocked()
	n.validAt, n.round = n.round.index, round{}
	if !isConfirmed {
		return
	}
	n.confirmations++
	interval := max(1, int64(progressInterval/n.hub.options.ElectionTimeout))
	for _, r := range n.reads {
		for _, w := range r.watchers {
			if w.wantsProgress && w.isServed && n.confirmations-w.notifiedAt >= interval {
				w.notifyLocked(false)
			}
		}
	}
}

// A batch is queued in the apply stage at once, so writes wait for all of it.
const (
	batchReads      = 64
	batchDuration   = time.Millisecond
	defaultReadCost = batchDuration / 8  // estimate for a read that has not run yet
	diskReadCost    = batchDuration / 32 // estimate for on-disk states, whose slow reads run concurrently with writes
)

// cutBatch splits off a batch of at least one read, limited by batchReads and batchDuration.
func cutBatch(reads []*read) (batch, rest []*read) {
	n := 0
	for expected := time.Duration(0); n < min(len(reads), batchReads) && expected < batchDuration; n++ {
		expected += cmp.Or(time.Duration(reads[n].took.Load()), defaultReadCost)
	}
	return reads[:n], reads[n:]
}

// callCost is the overhead of passing a read to the apply stage and back.
const callCost = time.Microsecond

// runBatch executes reads, notifies the watchers of changed responses, and returns the estimated cost.
func (n *notifier) runBatch(batch []*read, minIndex uint64) (work time.Duration) {
	var calls [batchReads]node.Call
	var results [batchReads]node.Result
	var errs [batchReads]error
	// The last commit may be older than the read's previous result. Only this goroutine modifies r.index.
	levelOf := func(r *read) node.ReadLevel { return node.AtLeast(max(minIndex, r.index)) }
	start := time.Now()
	n.isRunning.Store(true)
	for i, r := range batch {
		calls[i] = n.group.GoRead(r.request, levelOf(r))
	}
	for i, r := range batch {
		results[i], errs[i] = calls[i].Wait(n.ctx)
		if errors.Is(errs[i], node.ErrOverloaded) && n.ctx.Err() == nil {
			results[i], errs[i] = n.group.Read(n.ctx, r.request, levelOf(r)) // blocks until there is capacity
		}
		work += callCost + time.Duration(r.took.Load())
	}
	if n.hub.isOnDisk.Load() { // Hook.RunRead was bypassed, and the reads may have caused a commit
		work = time.Since(start)
	}
	n.hub.mu.Lock()
	defer n.hub.mu.Unlock()
	for i, r := range batch {
		if errors.Is(errs[i], shard.ErrFatalRead) {
			r.failLocked(errs[i])
		}
	}
	n.isRunning.Store(false)
	if n.hasMoved() { // other errors from a removed replica must not fail the watches
		n.replaceLocked()
	}
	for i, r := range batch {
		if cost := r.notifyCost(r.publishLocked(results[i], errs[i])); r.isFeed {
			n.hub.chargeFeedLocked(cost)
		} else {
			work += cost
		}
	}
	return work
}

func (n *notifier) failLocked(err error) {
	for _, r := range n.reads {
		r.failLocked(err)
	}
}
