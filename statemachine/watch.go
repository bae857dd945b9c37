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
	// ErrUnconfirmed means that the last response may be stale, because no reachable node has a leader. When the watch
	// recovers, it yields the current response even if that response has not changed.
	ErrUnconfirmed = errors.New("statemachine: response may be stale: no reachable node can confirm it")
	// ErrHistoryReset means that the cluster was restored from a backup or recovered from quorum loss. The next response
	// may reflect an older state than earlier responses did. From a [FeedReader], it means that the cursor is no longer valid.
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
// skip intermediate responses, and miss a change that is quickly undone. To receive every event, use a [Feed].
//
// The watch continues after an error returned by the read's own function, after [ErrUnconfirmed] and after
// [ErrHistoryReset]. Any other error ends the watch, for example a canceled context, invalid arguments or a missing
// permission.
//
// A watch is not subject to the client's Timeout and Inflight options. It fails over when its node stops, is silent, or has no
// leader or capacity, except in-process. It ends if every responding node is at its limit. A node reports within three election
// timeouts that it cannot confirm a response. Over HTTP, a stream sends a comment at least every 10 seconds, and is closed if it
// stalls for one to two times limits.request_timeout.
//
// A node evaluates each distinct read once for all its watchers, and delays notifications that would take over a tenth of its
// time. It evaluates a read again:
//
//   - after a change to the keys, ranges or length of a [Map] that the read accessed. More than 32 accesses count as one range;
//   - if the read obtained an element with slices, maps or pointers, after a write changes any such element in place, or obtains
//     one that has a Go map, a Map, or more than 64 slices and pointers or 256 KiB of them;
//   - after a change to a field outside the Maps;
//   - after every write, if such a field has pointers, slices or Go maps, or if the state has float keys, over 4 KiB of plain
//     fields or its own snapshots, uses bbolt directly, or belongs to a RESP service;
//   - once per election timeout, for a RESP or [Command.Volatile] read.
func (c *Command[S, A, R]) Watch(ctx context.Context, streamer Streamer, args A) iter.Seq2[R, error] {
	return typedResults[R](c.untyped.watch(ctx, streamer, &args))
}

// typedResults converts the results of an untypedCommand. Like the other functions that return an iterator, it is not inlined, because
// each caller would compile a copy of its closures.
//
//go:noinline
func typedResults[R any](results iter.Seq2[any, error]) iter.Seq2[R, error] {
	return func(yield func(R, error) bool) {
		results(func(answer any, err error) bool { return yield(as[R](answer), err) })
	}
}

//go:noinline
func (c *untypedCommand) watch(ctx context.Context, streamer Streamer, args any) iter.Seq2[any, error] {
	return func(yield func(any, error) bool) {
		for u, err := range c.updates(ctx, streamer, args, false) {
			if u.IsAnew && !yield(nil, ErrHistoryReset) || !yield(u.Answer, err) {
				return
			}
		}
	}
}

// Update is a response of a watched read, with its log index.
type Update[R any] struct {
	Answer R
	// Index is a log index at which the read returns Answer. It never decreases, unless IsAnew is set. Index is 0 if the
	// update accompanies an error from Connect rather than from the read's function.
	Index uint64
	// IsChanged is false in a progress notification, which means that the previous response is still valid at Index.
	IsChanged bool
	// IsAnew reports that the cluster's history was reset, so this update may be older than the previous one.
	// [Command.Watch] yields [ErrHistoryReset] in this case.
	IsAnew bool
}

// Updates is like [Command.Watch], but also reports the log index of each response. While the response is unchanged,
// Updates yields a progress notification every few seconds.
func (c *Command[S, A, R]) Updates(ctx context.Context, streamer Streamer, args A) iter.Seq2[Update[R], error] {
	return typedUpdates[R](c.untyped.updates(ctx, streamer, &args, true))
}

//go:noinline
func typedUpdates[R any](updates iter.Seq2[Update[any], error]) iter.Seq2[Update[R], error] {
	return func(yield func(Update[R], error) bool) {
		updates(func(u Update[any], err error) bool {
			return yield(Update[R]{as[R](u.Answer), u.Index, u.IsChanged, u.IsAnew}, err)
		})
	}
}

//go:noinline
func (c *untypedCommand) updates(ctx context.Context, streamer Streamer, args any, progressNotify bool) iter.Seq2[Update[any], error] {
	return func(yield func(Update[any], error) bool) {
		request, err := c.encodeCopy(args)
		if err == nil && !request.IsRead {
			err = unsentError{fmt.Errorf("statemachine: '%s' is a write: only a read can be watched", c.declaration.Name)}
		}
		if err != nil {
			yield(Update[any]{}, err)
			return
		}
		var seen history
		for notice, err := range streamer.Stream(ctx, request, progressNotify) {
			if err != nil {
				if seen.isInDoubt = true; !yield(Update[any]{}, err) {
					return
				}
				continue
			}
			u := Update[any]{Index: notice.Index}
			if u.IsChanged, u.IsAnew = seen.add(notice); !u.IsChanged && !progressNotify {
				continue
			}
			u.Answer, err = c.decodeAny(bytes.Clone(seen.last.Answer)) // the caller may change what it gets
			if _, isOwn := err.(*Error); err != nil && !isOwn {
				yield(Update[any]{}, err) // the answer does not fit this program's type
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
	// progressNotify is set, it also yields a progress notification every few seconds. The stream continues after an error that
	// wraps [ErrUnconfirmed], and the next event contains a response. Any other error ends the stream. The stream never
	// ends without an error, unless the caller stops iterating.
	Stream(ctx context.Context, request Request, progressNotify bool) iter.Seq2[StreamEvent, error]
}

// StreamEvent is a response or a progress notification from a [Streamer].
type StreamEvent struct {
	// Generation changes when the cluster is restored from a backup or recovered from quorum loss; it is initially "".
	// Indexes are comparable only within one generation.
	Generation string
	Index      uint64
	// Answer is the encoded response at Index, and must not be changed. It is nil in a progress notification, which means
	// that the previous response is still valid at Index.
	Answer []byte
}
