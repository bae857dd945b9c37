package drive

import (
	"fmt"
	"sync/atomic"

	"github.com/connectraft/connect/internal/engine/shard"
	"github.com/connectraft/connect/internal/system/inflight"
)

// DroppedReadError fails a read whose response exceeded the response memory limit. Package node retries the read when
// memory is available.
type DroppedReadError struct{ Bytes int }

func (e *DroppedReadError) Error() string {
	return fmt.Sprintf("%v: a response of %d bytes would exceed the response memory limit", ErrOverloaded, e.Bytes)
}

func (e *DroppedReadError) Unwrap() error { return ErrOverloaded }

// ResponseMemory tracks the memory of a call's response against the node's limit; see package inflight.
type ResponseMemory struct {
	IsRead      bool
	IsReserved  bool        // the caller has reserved memory for the response
	IsAwaited   atomic.Bool // the caller is waiting for this call
	IsDiscarded atomic.Bool // the caller will never wait for it
	bytes       atomic.Int64
}

// reserveResponseMemory charges a response to the memory limit until ReleaseResponse. It returns an error if the response must be
// dropped. It never waits for memory, because a slow client would then block the apply stage.
func (c *Call) reserveResponseMemory(bytes int) error {
	budgets, r := c.Group.Node.Responses, &c.ResponseMemory
	if bytes <= inflight.SmallBytes || budgets == nil || r.IsReserved {
		return nil
	}
	if c.isForwardedShardRead() && bytes > replyBytesMax {
		return fmt.Errorf("%w: %d bytes exceeds the limit of %d", shard.ErrResponseTooLarge, bytes, replyBytesMax)
	}
	isAwaited := r.IsAwaited.Load() || c.batch != nil // the response to a forwarded call does not wait for a client
	if !c.responseBudget().TryAdd(bytes, isAwaited) {
		if r.IsRead {
			return &DroppedReadError{bytes}
		}
		return UnknownOutcome(fmt.Sprintf("the command was applied, but its %d-byte response was dropped: response memory limit reached", bytes))
	}
	r.bytes.Store(int64(bytes))
	// The caller sets the state and then releases, so at least one side sees the other's write.
	if c.state.Load() == callAbandoned || r.IsDiscarded.Load() {
		c.ReleaseResponse()
	}
	return nil
}

func (c *Call) isForwardedShardRead() bool {
	return c.Forwarded() && c.ResponseMemory.IsRead && c.batch.node.IsShard(c.batch.group)
}

func (c *Call) responseBudget() *inflight.Budget {
	if c.isForwardedShardRead() {
		return c.Group.Node.Responses.Forwarded()
	}
	return c.Group.Node.Responses.Of(c.ResponseMemory.IsRead)
}

// ReleaseResponse releases the memory of a response that was delivered or discarded. It is idempotent.
func (c *Call) ReleaseResponse() {
	if r := &c.ResponseMemory; r.bytes.Load() != 0 {
		c.responseBudget().Release(int(r.bytes.Swap(0)))
	}
}
