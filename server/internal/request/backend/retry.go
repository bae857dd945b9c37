package backend

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/connectraft/connect/internal/engine/idempotency"
	"github.com/connectraft/connect/internal/state/typed"
	"github.com/connectraft/connect/internal/system/async"
	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/node"
)

// leaderCheckInterval is how often a waiting write with an idempotency key checks whether the leader has changed.
const leaderCheckInterval = 100 * time.Millisecond

var errLeaderChanged = errors.New("the leader has changed")

// proposeKeyed proposes a write with an idempotency key, and repeats it while its outcome is unknown. The key prevents a second application.
func (r *Request) proposeKeyed(ctx context.Context) (node.Result, error) {
	var uncertain error // of an earlier attempt that may have been applied
	backoff := leaderCheckInterval / 4
	for {
		attempt, cancel := untilLeaderChange(ctx, r.Group)
		result, err := r.Group.Propose(attempt, r.Command)
		isInterrupted := errors.Is(context.Cause(attempt), errLeaderChanged)
		cancel()
		switch code := typed.ErrorCode(result.Answer); {
		case err == nil && uncertain != nil && r.Spec.IsTemporary(code): // the key is not stored, so the earlier attempt is still valid
			return node.Result{}, fmt.Errorf("%w; the retry has failed with the temporary error %s", uncertain, code)
		case err == nil, errors.Is(err, idempotency.ErrKeyReused), errors.Is(err, idempotency.ErrResponseGone):
			return result, err
		case errors.Is(err, node.ErrUnknown):
			uncertain = err
			ctx = private.Of(r.Group).WithoutInflightWait(ctx) // a rejected retry would leave the outcome unknown
		case isInterrupted: // it was not applied
		case uncertain != nil:
			return result, fmt.Errorf("%w; the retry has failed: %v", uncertain, err)
		default:
			return result, err
		}
		if isInterrupted {
			continue
		}
		if !async.Sleep(ctx, backoff) { // the cause may be an overload instead of a leader change
			return result, err
		}
		backoff *= 2
	}
}

// untilLeaderChange returns a context that ends soon after another member has become the group's leader. The former leader may never
// respond, even if it is this node. After a planned transfer it does respond, so it gets one more interval.
func untilLeaderChange(ctx context.Context, g *node.Group) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	first, hasChanged := g.Leader(), false
	var check func()
	check = func() {
		if hasChanged {
			cancel(errLeaderChanged)
		}
		if ctx.Err() == nil {
			leader := g.Leader()
			if first == 0 {
				first = leader
			}
			hasChanged = leader != 0 && leader != first
			time.AfterFunc(leaderCheckInterval, check)
		}
	}
	timer := time.AfterFunc(leaderCheckInterval, check)
	return ctx, func() {
		timer.Stop()
		cancel(nil)
	}
}
