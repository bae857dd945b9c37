package statemachine

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"iter"
)

// What [Command.Watch] reports between two answers. The sequence goes on after these errors.
var (
	// ErrUnconfirmed says that the last answer may be out of date, because no node that can be reached has a leader. The next answer
	// is yielded even if it equals the last one.
	ErrUnconfirmed = errors.New("statemachine: no node can confirm the answer")
	// ErrHistoryReset says that the cluster was restored from a backup, or recovered without its majority. The next answer may be older
	// than those before it.
	ErrHistoryReset = errors.New("statemachine: the cluster has begun another history")
)

// ErrWatchLimit ends a sequence of [Command.Watch] for which the nodes have no room: see limits.subscribers and
// limits.subscribed_bytes in the configuration.
var ErrWatchLimit = ParseError("FOLLOWLIMIT too many reads are followed")

// Watch yields the answer of a read now, and again each time it changes, until ctx ends or the loop is left:
//
//	for hold, err := range seats.Holder.Watch(ctx, c, "1A") { … }
//
// The first answer is linearizable, and no answer is older than the one before it. The newest answer always arrives, also when leaders
// change, nodes die and connections break. Answers in between may be left out, and a change that is undone at once may never show. So
// to get every event, keep the events in the state by number, and follow a read of those after the last one seen.
//
// An error of the read's own function is an answer like any other. The sequence also goes on after [ErrUnconfirmed] and
// [ErrHistoryReset]. Any other error is its last item, such as that of ctx, or a refusal of the arguments or of the user.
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

// Update is an answer of a followed read, and the place in the log at which it holds.
type Update[R any] struct {
	Answer R
	// Index is a log index at which the read has this answer. It never goes back, unless IsAnew is set. It is 0 with an error that is
	// not the read's own.
	Index uint64
	// IsChanged is false if the update only confirms the previous answer, up to Index.
	IsChanged bool
	// IsAnew stands for [ErrHistoryReset].
	IsAnew bool
}

// Updates is [Command.Watch] with the index of each answer. While nothing changes it confirms the answer every few seconds.
func (c *Command[S, A, R]) Updates(ctx context.Context, streamer Streamer, args A) iter.Seq2[Update[R], error] {
	return c.updates(ctx, streamer, args, true)
}

func (c *Command[S, A, R]) updates(ctx context.Context, streamer Streamer, args A, confirms bool) iter.Seq2[Update[R], error] {
	return func(yield func(Update[R], error) bool) {
		request, err := c.With(args)
		if err == nil && !request.IsRead {
			err = unsentError{fmt.Errorf("statemachine: '%s' is a write: only a read can be followed", c.declaration.Name)}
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

// Streamer is a [Caller] that can follow reads: a client.Client, a client.Group or a server.Server.
type Streamer interface {
	Caller
	// Stream yields the encoded answer to a read, and again when it may have changed; an answer may come twice. If confirms is set it
	// also says every few seconds that the answer still holds. It goes on after an error that wraps [ErrUnconfirmed], with an answer
	// as its next notice. Any other error is the last item. It never ends without an error, unless the loop is left.
	Stream(ctx context.Context, request Request, confirms bool) iter.Seq2[StreamEvent, error]
}

// StreamEvent is what a [Streamer] tells of a read.
type StreamEvent struct {
	// Generation names the history of the cluster that Index belongs to; "" until the cluster is restored or recovered.
	Generation string
	Index      uint64
	// Answer is the encoded answer at Index, and must not be changed. nil means that the previous answer holds up to Index.
	Answer []byte
}
