package drive

import (
	"fmt"
	"sync/atomic"

	"github.com/connectraft/connect/internal/system/inflight"
)

// DroppedReadError ends a read whose response did not fit the budget. Package node repeats the read when there is room.
type DroppedReadError struct{ Bytes int }

func (e *DroppedReadError) Error() string {
	return fmt.Sprintf("%v: no room for a response of %d bytes", ErrOverloaded, e.Bytes)
}

func (e *DroppedReadError) Unwrap() error { return ErrOverloaded }

// Response is the share that a call has of the node's budget for responses; see package inflight.
type Response struct {
	IsRead      bool
	IsReserved  bool        // the caller has reserved room for the response
	IsAwaited   atomic.Bool // the caller is waiting for this call
	IsDiscarded atomic.Bool // the caller will never wait for it
	bytes       atomic.Int64
}

// holdResponse counts a response until ReleaseResponse. If there is no room, it returns the error that replaces the response.
func (c *Call) holdResponse(bytes int) error {
	budgets, r := c.Group.Node.Responses, &c.Response
	if bytes <= inflight.SmallBytes || budgets == nil || r.IsReserved {
		return nil
	}
	isAwaited := r.IsAwaited.Load() || c.batch != nil // the response to a forwarded call does not wait for a client
	if !budgets.Of(r.IsRead).TryAdd(bytes, isAwaited) {
		if r.IsRead {
			return &DroppedReadError{bytes}
		}
		return UnknownOutcome(fmt.Sprintf("the command was applied, but its response of %d bytes was dropped: too many are in flight", bytes))
	}
	r.bytes.Store(int64(bytes))
	// The caller sets the state and then releases, so at least one side sees the other's write.
	if c.state.Load() == callAbandoned || r.IsDiscarded.Load() {
		c.ReleaseResponse()
	}
	return nil
}

// ReleaseResponse stops counting the response of a call, which its receiver has taken or will never take. It is idempotent.
func (c *Call) ReleaseResponse() {
	if r := &c.Response; r.bytes.Load() != 0 {
		c.Group.Node.Responses.Of(r.IsRead).Release(int(r.bytes.Swap(0)))
	}
}
