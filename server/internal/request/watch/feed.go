package watch

import (
	"cmp"
	"container/list"
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/connectraft/connect/internal/shard"
	"github.com/connectraft/connect/node"
)

// notifier executes the watched reads of one group and notifies their watchers. It exists while the group has watchers.
//
// Each round collects the stale reads and executes them in batches, interleaved with writes. The initial read for a new watcher
// runs immediately, outside a round.
type feed struct {
	hub    *Hub
	group  *node.Group
	ctx    context.Context
	cancel context.CancelFunc
	wake   chan struct{} // signals run
	joined chan struct{} // signals confirm
	news   news
	// dispatcher is nil unless the group is a shard. upstream is set if the feed has no local replica; see proxy.go.
	dispatcher *node.Group
	upstream   *stream
	// leaderChanged wakes monitor.
	leaderChanged chan struct{}
	// isRunning is true while runBatch waits for its reads.
	isRunning atomic.Bool

	// Guarded by hub.mu:
	reads         map[string]*read // by query
	joining       list.List        // watchers waiting for a confirmation
	confirmed     []*subscriber    // watchers waiting for their first response
	isConfirmed   bool             // a periodic confirmation succeeded since the last round started
	confirmations int64            // number of confirmed rounds
	generation    string
	holds         uint64    // all responses are valid at this index, or at their read's index if that is higher
	confirmedAt   time.Time // time of the last confirmation, initially the creation time
	caughtUpAt    time.Time // time of the last confirmation by the local replica, or zero
	canceled      []uint64  // the tags that the proxy has yet to cancel
	isBroken      bool      // upstream has failed

	// Owned by run:
	round  round
	rounds budget
}

// round is one pass over the stale reads.
type round struct {
	due      []*read // reads not yet executed
	isOpen   bool
	index    uint64 // due covers all changes up to this index
	level    uint64 // responses must reflect at least this index
	confirms bool   // the node was up to date before index was applied
}

func (f *feed) run() {
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	for f.ctx.Err() == nil {
		f.serveConfirmed()
		pause, hasWork := f.step()
		if hasWork && pause <= 0 {
			continue
		}
		if timer.Stop(); hasWork {
			timer.Reset(pause)
		}
		select {
		case <-f.wake:
		case <-timer.C:
		case <-f.ctx.Done():
		}
	}
}

// serveConfirmed sends new watchers their first responses.
func (f *feed) serveConfirmed() {
	h := f.hub
	h.mu.Lock()
	joiners := f.confirmed
	f.confirmed = nil
	var reads []*read
	joinersOf := map[*read][]*subscriber{}
	for _, s := range joiners {
		if r := s.read; r != nil && r.feed == f {
			if joinersOf[r] == nil {
				reads = append(reads, r)
			}
			joinersOf[r] = append(joinersOf[r], s)
		}
	}
	h.mu.Unlock()
	for level := f.level(); len(reads) > 0; {
		var batch []*read
		batch, reads = cutBatch(reads)
		f.runBatch(batch, level)
		h.mu.Lock()
		for _, r := range batch {
			r.serveLocked(joinersOf[r])
		}
		h.mu.Unlock()
	}
}

// step runs the next batch of a round if the budgets allow it. Otherwise it returns how long to wait.
func (f *feed) step() (pause time.Duration, hasWork bool) {
	h, now := f.hub, time.Now()
	h.mu.Lock()
	pause, hasWork = h.mu.work.pause(now), f.round.isOpen || f.isConfirmed || f.hasNews()
	h.mu.Unlock()
	if !f.round.isOpen {
		pause = max(pause, f.rounds.pause(now))
	}
	if !hasWork || pause > 0 {
		return pause, hasWork
	}
	if !f.round.isOpen {
		f.rounds.spend(now, roundTime)
		f.openRound()
	}
	var batch []*read
	batch, f.round.due = cutBatch(f.round.due)
	for _, r := range batch {
		r.isDue = false
	}
	work := f.runBatch(batch, f.round.level)
	h.mu.Lock()
	defer h.mu.Unlock()
	h.mu.work.spend(time.Now(), share*work)
	if len(f.round.due) == 0 {
		f.closeRoundLocked()
	}
	return 0, true
}

func (f *feed) hasNews() bool {
	f.news.Lock()
	defer f.news.Unlock()
	return len(f.news.stale) > 0 || f.news.isAllStale.Load()
}

// openRound collects the stale reads. The order matters: the apply stage reports the changes of an entry before it publishes the
// entry's index.
func (f *feed) openRound() {
	h := f.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	f.round = round{isOpen: true, confirms: f.isConfirmed, index: f.group.Applied()}
	f.isConfirmed = false
	add := func(r *read) {
		if !r.isDue && len(r.subscribers) > 0 {
			r.isDue, f.round.due = true, append(f.round.due, r)
		}
	}
	f.news.Lock()
	stale := f.news.stale
	f.news.stale = nil
	f.news.Unlock()
	for _, r := range stale {
		add(r)
	}
	if isAll := f.news.isAllStale.Swap(false); isAll || f.round.confirms {
		for _, r := range f.reads {
			if isAll || r.isVolatile {
				add(r)
			}
		}
	}
	f.round.level = f.level()
}

// minIndex returns the index of the latest change reported by the apply stage, which may still be applying that entry. An on-disk
// state serves reads from its last commit, and commits first if that is older than the requested index. All batches of a round use
// the same index, so that they share one commit.
func (f *feed) level() uint64 { return max(f.group.Applied(), f.news.changedAt.Load()) }

// closeRoundLocked completes a round. After a confirmation, it sends progress notifications to the watchers that requested them.
func (f *feed) closeRoundLocked() {
	confirms := f.round.confirms
	f.holds, f.round = f.round.index, round{}
	if !confirms {
		return
	}
	f.confirmations++
	quiet := max(1, int64(quietTime/f.hub.options.ElectionTimeout))
	for _, r := range f.reads {
		for _, s := range r.subscribers {
			if s.confirms && s.isServed && f.confirmations-s.markedAt >= quiet {
				s.markLocked(false)
			}
		}
	}
}

// A batch is queued in the apply stage at once, so writes wait for all of it.
const (
	batchReads = 64
	batchTime  = time.Millisecond
	unknownRun = batchTime / 8  // estimate for a read that has not run yet
	diskRun    = batchTime / 32 // estimate for on-disk states, whose slow reads run concurrently with writes
)

// cutBatch splits off a batch of at least one read, limited by batchReads and batchTime.
func cutBatch(reads []*read) (batch, rest []*read) {
	n := 0
	for expected := time.Duration(0); n < min(len(reads), batchReads) && expected < batchTime; n++ {
		expected += cmp.Or(time.Duration(reads[n].took.Load()), unknownRun)
	}
	return reads[:n], reads[n:]
}

// callCost is the overhead of passing a read to the apply stage and back.
const callTime = time.Microsecond

// runBatch executes reads, notifies the watchers of changed responses, and returns the estimated cost.
func (f *feed) runBatch(batch []*read, level uint64) (work time.Duration) {
	var calls [batchReads]node.Call
	var results [batchReads]node.Result
	var errs [batchReads]error
	// The last commit may be older than the read's previous result. Only this goroutine modifies r.index.
	levelOf := func(r *read) node.ReadLevel { return node.AtLeast(max(level, r.index)) }
	begun := time.Now()
	f.isRunning.Store(true)
	for i, r := range batch {
		calls[i] = f.group.GoRead(r.asked, levelOf(r))
	}
	for i, r := range batch {
		results[i], errs[i] = calls[i].Wait(f.ctx)
		if errors.Is(errs[i], node.ErrOverloaded) && f.ctx.Err() == nil {
			results[i], errs[i] = f.group.Read(f.ctx, r.asked, levelOf(r)) // blocks until there is capacity
		}
		work += callTime + time.Duration(r.took.Load())
	}
	if f.hub.isOnDisk.Load() { // Hook.RunRead was bypassed, and the reads may have caused a commit
		work = time.Since(begun)
	}
	f.hub.mu.Lock()
	defer f.hub.mu.Unlock()
	for i, r := range batch {
		if errors.Is(errs[i], shard.ErrFatalRead) {
			r.endLocked(errs[i])
		}
	}
	f.isRunning.Store(false)
	if f.hasMoved() { // other errors from a removed replica must not fail the watches
		f.replaceLocked()
	}
	for i, r := range batch {
		work += sendTime * time.Duration(r.publishLocked(results[i], errs[i]))
	}
	return work
}

func (f *feed) endLocked(err error) {
	for _, r := range f.reads {
		r.endLocked(err)
	}
}
