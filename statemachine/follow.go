package statemachine

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"iter"
)

// Errors that [Command.Watch] yields without ending the watch.
var (
	// ErrUnconfirmed says that the last response may be out of date, because no node that can be reached has a leader. The next response
	// is yielded even if it equals the last one.
	ErrUnconfirmed = errors.New("statemachine: response may be stale: no reachable node can confirm it")
	// ErrHistoryReset says that the cluster was restored from a backup, or recovered after a loss of quorum. The next response may be older
	// than those before it.
	ErrHistoryReset = errors.New("statemachine: cluster history was reset by a restore or recovery")
)

// ErrWatchLimit ends a [Command.Watch] when the nodes have reached limits.subscribers or limits.subscribed_bytes.
var ErrWatchLimit = ParseError("FOLLOWLIMIT too many watches")

// Watch yields the current response of a read, and then each new response, until ctx is done or the loop exits:
//
//	for hold, err := range seats.Holder.Watch(ctx, c, "1A") { … }
//
// The first response is linearizable, and later ones never go back in time. The latest response always arrives, even
// across leader changes, node failures and reconnects. Unlike an etcd watch, Watch delivers states, not events: it may
// skip intermediate responses, and miss a change that is quickly undone. To receive every event, store numbered events
// in the state, and watch a read of those after the last one seen.
//
// The watch continues after an error returned by the read's own function, after [ErrUnconfirmed] and after
// [ErrHistoryReset]. Any other error ends it, such as that of ctx, invalid arguments or a missing permission.
func (c *Command[S, A, R]) Watch(ctx context.Context, streamer Streamer, args A) iter.Seq2[R, error] {
	return func(yield func(R, error) bool) {
		var none R
		for u, err := range c.updates(ctx, streamer, args, false) {
			if u.IsAnew && !yield(none, ErrHistoryReset) || !yield(u.Answer, err) {
				return
			}
		}
	}
}

// Update is a response of a watched read, with its log index.
type Update[R any] struct {
	Answer R
	// Index is a log index at which the read returns Answer. It never decreases, unless IsAnew is set. It is 0 with any
	// error that does not come from the read's function.
	Index uint64
	// IsChanged is false if the update only confirms the previous response, up to Index.
	IsChanged bool
	// IsAnew reports that the cluster's history was reset, so this update may be older than the previous one.
	// [Command.Watch] yields [ErrHistoryReset] in this case.
	IsAnew bool
}

// Updates is [Command.Watch] with the index of each response. While nothing changes it confirms the response every few seconds.
func (c *Command[S, A, R]) Updates(ctx context.Context, streamer Streamer, args A) iter.Seq2[Update[R], error] {
	return c.updates(ctx, streamer, args, true)
}

func (c *Command[S, A, R]) updates(ctx context.Context, streamer Streamer, args A, confirms bool) iter.Seq2[Update[R], error] {
	return func(yield func(Update[R], error) bool) {
		request, err := c.With(args)
		if err == nil && !request.IsRead {
			err = unsentError{fmt.Errorf("statemachine: '%s' is a write: only a read can be watched", c.declaration.Name)}
		}
		if err != nil {
			yield(Update[R]{}, err)
			return
		}
		var seen history
		for notice, err := range streamer.Stream(ctx, request, confirms) {
			if err != nil {
				if seen.isInDoubt = true; !yield(Update[R]{}, err) {
					return
				}
				continue
			}
			u := Update[R]{Index: notice.Index}
			if u.IsChanged, u.IsAnew = seen.add(notice); !u.IsChanged && !confirms {
				continue
			}
			u.Answer, err = c.DecodeResponse(bytes.Clone(seen.last.Answer)) // the caller may change what it gets
			if _, isOwn := err.(*Error); err != nil && !isOwn {
				yield(Update[R]{}, err) // the answer does not fit this program's type
				return
			}
			if !yield(u, err) {
				return
			}
		}
	}
}

// history is what a subscriber has seen, on whichever nodes.
type history struct {
	last      StreamEvent // with the last answer
	isInDoubt bool        // an error was reported since
}

// add takes the next notice.
func (h *history) add(n StreamEvent) (isChanged, isAnew bool) {
	isFirst := h.last.Answer == nil
	// An index goes back within a generation only if the cluster has lost all its data, and has begun again.
	isAnew = !isFirst && (n.Generation != h.last.Generation || n.Index < h.last.Index)
	if n.Answer == nil {
		n.Answer = h.last.Answer
	}
	isChanged = isFirst || isAnew || h.isInDoubt || !bytes.Equal(n.Answer, h.last.Answer)
	h.last, h.isInDoubt = n, false
	return isChanged, isAnew
}

// Streamer is a [Caller] that can watch reads: a client.Client, a client.Group or a server.Server.
type Streamer interface {
	Caller
	// Stream yields the encoded response of a read, and again whenever it may have changed, so duplicates are possible. If
	// confirms is set, it also yields a progress notification every few seconds. After an error that wraps [ErrUnconfirmed]
	// it continues, and the next event has a response. Any other error is the last item. The sequence always ends with an
	// error, unless the loop exits.
	Stream(ctx context.Context, request Request, confirms bool) iter.Seq2[StreamEvent, error]
}

// StreamEvent is a response or a progress notification from a [Streamer].
type StreamEvent struct {
	// Generation names the history of the cluster that Index belongs to; "" until the cluster is restored or recovered.
	Generation string
	Index      uint64
	// Answer is the encoded response at Index, and must not be changed. nil means that the previous response holds up to Index.
	Answer []byte
}
