package watch

import (
	"context"
	"fmt"
	"time"

	"github.com/connectraft/connect/node"
)

// A node that is partitioned applies nothing, which looks like a state that does not change. So a feed confirms once in an election
// timeout that its node is up to date, with one linearizable read for all subscribers. New subscribers get a confirmation of their own
// before their first answer, which makes that answer linearizable. It also means that an index never goes back on another node.

// patienceTimeouts is after how many election timeouts without a confirmation the subscribers are ended. An election fits into that
// time, so they stay on their node when the leader changes.
const patienceTimeouts = 3

// confirm runs until the feed ends.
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
		// A process that was paused asks once more before it gives up.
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

// catchUp returns when the node has applied all that was acknowledged before. If insists is set, it asks again after an error that
// an election may cause.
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

// mayPass reports whether the same node may answer a read later that has failed with err.
func mayPass(err error) bool {
	ask := node.AdviceOf(err).Ask
	return ask != node.RetryNowhere && ask != node.RetryOnAnotherNode
}
