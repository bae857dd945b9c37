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

// feed runs the followed reads of one group. It exists while the group has a subscriber.
//
// A round takes the reads that have become stale, and runs them in batches, with writes in between. The first answers of new
// subscribers do not wait for a round: like any other read, their reads run at once.
type feed struct {
	hub    *Hub
	group  *node.Group
	ctx    context.Context // ends with the feed
	cancel context.CancelFunc
	wake   chan struct{} // for run
	joined chan struct{} // for confirm
	news   news
	// dispatcher is nil unless the group is a shard. upstream is set if the feed has no local replica; see proxy.go.
	dispatcher *node.Group
	upstream   *stream
	// leaderChanged wakes monitor.
	leaderChanged chan struct{}
	// isRunning is true while runBatch waits for its reads.
	isRunning atomic.Bool

	// Guarded by the lock of the hub:
	reads         map[string]*read // by query
	joining       list.List        // of subscribers that wait for a confirmation
	confirmed     []*subscriber    // that wait for their first answer
	isConfirmed   bool             // a periodic confirmation has come since the last round began
	confirmations int64            // how many rounds have followed one
	generation    string
	holds         uint64    // every answer holds at this index, unless its read has run at a later one
	confirmedAt   time.Time // of the last confirmation, or of the first subscription
	caughtUpAt    time.Time // of the last confirmation by the local replica, or zero
	canceled      []uint64  // the tags that the proxy has yet to cancel
	isBroken      bool      // upstream has failed

	// Owned by run:
	round  round
	rounds budget
}

// round is one pass over the stale reads.
type round struct {
	due      []*read // that have yet to run
	isOpen   bool
	index    uint64 // all changes up to here are in due
	level    uint64 // the answers have to reflect the log up to here
	confirms bool   // the node was up to date before index was applied
}

// run serves the subscribers until the feed ends.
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

// serveConfirmed gives new subscribers their first answers.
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

// level returns the index of the newest change that the apply stage has reported, which may belong to the entry that it is applying. A
// state on disk may answer from its last commit, and commits first if that is older than the level. So all batches of a round have one
// level, and share a commit.
func (f *feed) level() uint64 { return max(f.group.Applied(), f.news.changedAt.Load()) }

// closeRoundLocked ends a round. After a confirmation it tells the subscribers who ask for that.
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
	unknownRun = batchTime / 8  // is expected of a read that has not run
	diskRun    = batchTime / 32 // is expected of every read of a state on disk, whose slow reads run beside the writes
)

// cutBatch returns as many reads as should run without a write in between, at least one, and the rest.
func cutBatch(reads []*read) (batch, rest []*read) {
	n := 0
	for expected := time.Duration(0); n < min(len(reads), batchReads) && expected < batchTime; n++ {
		expected += cmp.Or(time.Duration(reads[n].took.Load()), unknownRun)
	}
	return reads[:n], reads[n:]
}

// callTime is the work of passing a read to the apply stage and back.
const callTime = time.Microsecond

// runBatch runs reads, marks the subscribers of those that have changed, and returns how much work that was.
func (f *feed) runBatch(batch []*read, level uint64) (work time.Duration) {
	var calls [batchReads]node.Call
	var results [batchReads]node.Result
	var errs [batchReads]error
	// A commit may be older than the state that the read has seen last. Only this goroutine changes r.index.
	levelOf := func(r *read) node.ReadLevel { return node.AtLeast(max(level, r.index)) }
	begun := time.Now()
	f.isRunning.Store(true)
	for i, r := range batch {
		calls[i] = f.group.GoRead(r.asked, levelOf(r))
	}
	for i, r := range batch {
		results[i], errs[i] = calls[i].Wait(f.ctx)
		if errors.Is(errs[i], node.ErrOverloaded) && f.ctx.Err() == nil {
			results[i], errs[i] = f.group.Read(f.ctx, r.asked, levelOf(r)) // which waits for room
		}
		work += callTime + time.Duration(r.took.Load())
	}
	if f.hub.isOnDisk.Load() { // machine.Query has measured nothing, and the reads may have caused a commit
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
	if f.hasMoved() { // the other errors of a replica that has left must not end subscribers
		f.replaceLocked()
	}
	for i, r := range batch {
		work += sendTime * time.Duration(r.publishLocked(results[i], errs[i]))
	}
	return work
}

// endLocked ends all subscribers with an error, and with them the feed.
func (f *feed) endLocked(err error) {
	for _, r := range f.reads {
		r.endLocked(err)
	}
}
