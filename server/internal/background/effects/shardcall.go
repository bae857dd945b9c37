package effects

import (
	"context"
	"fmt"
	"time"

	"github.com/connectraft/connect/node"
)

// stallDelay is the time after which an unanswered call to a shard counts as stalled.
const stallDelay = 250 * time.Millisecond

// attemptKey is the context key of the *attempt.
type attemptKey struct{}

// BeginShardCall prevents calls to an unavailable shard from occupying an effect's slots. The caller must call end after the shard
// has responded or the call has failed. It does nothing unless ctx belongs to an attempt.
//
// An attempt holds no slot while its call is stalled. To bound the number of such attempts, further calls fail immediately once the
// shard has as many stalled calls as the effect has slots.
func BeginShardCall(ctx context.Context, shard uint64) (end func(), err error) {
	a, ok := ctx.Value(attemptKey{}).(*attempt)
	if !ok {
		return func() {}, nil
	}
	s := a.task.queue.scheduler
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stalled[shard] >= s.limit.total {
		// Like the timeout that it replaces, this error is retried even if the service marks it as permanent.
		return nil, fmt.Errorf("group %d does not respond to earlier calls: %w: %w", shard, node.ErrWithdrawn, context.DeadlineExceeded)
	}
	addStalled := func(n int) {
		s.mu.Lock()
		defer s.dispatchAndUnlock()
		s.stalled[shard] += n
		a.stalledCalls += n
		s.setSlotLocked(a, a.task.attempt == a && a.stalledCalls <= 0) // end may run before the timer's function
	}
	timer := time.AfterFunc(stallDelay, func() { addStalled(1) })
	return func() {
		if !timer.Stop() {
			addStalled(-1)
		}
	}, nil
}
