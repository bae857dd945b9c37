package watch

import (
	"context"
	"fmt"
	"time"

	"github.com/connectraft/connect/node"
)

// A partitioned node applies nothing, which watchers cannot distinguish from an unchanged state. A notifier therefore confirms
// once per election timeout that its node is up to date, using one linearizable read for all watchers. New watchers trigger an
// extra confirmation, so their first response is linearizable and the index never decreases when a client switches nodes.

// maxUnconfirmedTimeouts is the number of election timeouts without a confirmation after which watches fail. It allows time for an
// election, so watches survive a leader change.
const patienceTimeouts = 3

func (f *feed) confirm() {
	h := f.hub
	timeout := h.options.ElectionTimeout
	ticker := time.NewTicker(timeout)
	defer ticker.Stop()
	for last, isFirst := time.Now(), true; ; last, isFirst = time.Now(), false {
		isPeriodic := false
		select {
		case <-f.joined:
		case <-ticker.C:
			isPeriodic = true
		case <-f.ctx.Done():
			return
		}
		joiners := f.takeJoining()
		// Allow at least one timeout, in case the process was suspended.
		err := f.catchUp(max(time.Until(last.Add(patienceTimeouts*timeout)), timeout), !isFirst)
		h.mu.Lock()
		switch {
		case f.hasMoved():
			f.replaceLocked()
		case err != nil:
			f.endLocked(err)
		default:
			f.confirmedAt = time.Now()
			f.caughtUpAt = f.confirmedAt
			f.generation = h.options.Generation()
			f.confirmed = append(f.confirmed, joiners...)
			f.isConfirmed = f.isConfirmed || isPeriodic
		}
		h.mu.Unlock()
		signal(f.wake)
	}
}

func (f *feed) takeJoining() (joiners []*subscriber) {
	f.hub.mu.Lock()
	defer f.hub.mu.Unlock()
	for f.joining.Len() > 0 {
		s := f.joining.Remove(f.joining.Front()).(*subscriber)
		s.joining = nil
		joiners = append(joiners, s)
	}
	return joiners
}

// catchUp waits until the node has applied all previously acknowledged writes. If retry is set, it retries after transient errors,
// such as those caused by an election.
func (f *feed) catchUp(patience time.Duration, insists bool) error {
	ctx, cancel := context.WithTimeout(f.ctx, patience)
	defer cancel()
	for {
		err := f.group.CatchUp(ctx)
		switch {
		case err != nil && ctx.Err() != nil:
			return fmt.Errorf("%w: timed out confirming that this node is up to date", node.ErrNoLeader)
		case err == nil || !insists || !mayPass(err):
			return err
		}
		select {
		case <-time.After(f.hub.options.ElectionTimeout / 10):
		case <-ctx.Done():
		}
	}
}

// isTransient reports whether a read that failed with err may succeed later on the same node.
func mayPass(err error) bool {
	ask := node.AdviceOf(err).Ask
	return ask != node.RetryNowhere && ask != node.RetryOnAnotherNode
}
