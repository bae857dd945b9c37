package watch

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/connectraft/connect/internal/system/async"
	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/node"
)

// A partitioned node applies nothing, which watchers cannot distinguish from an unchanged state. A notifier therefore confirms
// once per election timeout that its node is up to date, using one linearizable read for all watchers. New watchers trigger an
// extra confirmation, so their first response is linearizable and the index never decreases when a client switches nodes.

// maxUnconfirmedTimeouts is the number of election timeouts without a confirmation after which watches fail. It allows time for an
// election, so watches survive a leader change.
const maxUnconfirmedTimeouts = 3

func (n *notifier) confirm() {
	h := n.hub
	timeout := h.options.ElectionTimeout
	ticker := time.NewTicker(timeout)
	defer ticker.Stop()
	for last, isFirst := time.Now(), true; ; last, isFirst = time.Now(), false {
		isPeriodic := false
		select {
		case <-n.joined:
		case <-ticker.C:
			isPeriodic = true
		case <-n.ctx.Done():
			return
		}
		added := n.takeJoining()
		// Allow at least one timeout, in case the process was suspended.
		err := n.catchUp(max(time.Until(last.Add(maxUnconfirmedTimeouts*timeout)), timeout), !isFirst)
		err = cmp.Or(err, private.Of(n.group).OutvotedError()) // the responses that the watchers have may be wrong
		h.mu.Lock()
		switch {
		case n.hasMoved():
			n.replaceLocked()
		case err != nil:
			n.failLocked(err)
		default:
			n.confirmedAt = time.Now()
			n.caughtUpAt = n.confirmedAt
			n.generation = h.options.Generation()
			n.confirmed = append(n.confirmed, added...)
			n.isConfirmed = n.isConfirmed || isPeriodic
		}
		h.mu.Unlock()
		async.Signal(n.wake)
	}
}

func (n *notifier) takeJoining() (added []*watcher) {
	n.hub.mu.Lock()
	defer n.hub.mu.Unlock()
	for n.joining.Len() > 0 {
		w := n.joining.Remove(n.joining.Front()).(*watcher)
		w.joining = nil
		added = append(added, w)
	}
	return added
}

// catchUp waits until the node has applied all previously acknowledged writes. If retry is set, it retries after transient errors,
// such as those caused by an election.
func (n *notifier) catchUp(timeout time.Duration, retry bool) error {
	ctx, cancel := context.WithTimeout(n.ctx, timeout)
	defer cancel()
	for {
		err := n.group.CatchUp(ctx)
		switch {
		case err != nil && ctx.Err() != nil:
			return fmt.Errorf("%w: timed out confirming that this node is up to date", node.ErrNoLeader)
		case err == nil || !retry || !isTransient(err):
			return err
		}
		async.Sleep(ctx, n.hub.options.ElectionTimeout/10)
	}
}

// isTransient reports whether a read that failed with err may succeed later on the same node.
func isTransient(err error) bool {
	advice := node.AdviceOf(err).Ask
	return advice != node.RetryNowhere && advice != node.RetryOnAnotherNode
}
