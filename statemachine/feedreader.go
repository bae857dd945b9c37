package statemachine

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"iter"
	"reflect"

	"github.com/connectraft/connect/internal/state/feed"
	"github.com/connectraft/connect/internal/state/value"
)

// FeedReader serves a [Feed] to clients. It is a read whose key is the topic, so [Command.Call] returns one page.
// [FeedReader.Events] also waits for new events.
type FeedReader[S, E any] struct {
	*Command[S, FeedArgs, FeedPage[E]]
	authorize func(S, FeedArgs) error
}

// ReadFeed declares the read that serves a [Feed]. field returns the address of the field. Pass the result to the service along
// with its commands. [Command.Call] is linearizable even if a client requests a weaker level.
//
// On a sharded cluster, a write that appends to a topic of another shard then fails with the code
// CROSSSLOT. Its changes remain unless the service is [Atomic].
// If a deployed service has such writes, declare the read with [Command.Since], so that they replay as before. The handler of a
// timer or an effect cannot fail, so its append only causes a warning.
func ReadFeed[S, E any](name string, field func(state S) *Feed[E]) *FeedReader[S, E] {
	r := new(FeedReader[S, E])
	eventType, _ := value.Of(reflect.TypeFor[FeedEvent[E]]()) // declare reports the error for the page's type
	read := feedFunc[S, E](func(state S, args FeedArgs) (FeedPage[E], encodedEvents, error) {
		if r.authorize != nil {
			if err := r.authorize(state, args); err != nil {
				return FeedPage[E]{}, encodedEvents{}, err
			}
		}
		return field(state).page(args, eventType)
	})
	r.Command = declare[S, FeedArgs, FeedPage[E]](name, true, read, read).Key("Topic")
	r.untyped.declaration.Source = feedSource[S]{r.Command, eventType, func(state S) feedField { return field(state) }}
	if field == nil {
		r.untyped.declaration.Err = fmt.Errorf("feed %s was declared with a nil function", name)
	}
	return r
}

// feedFunc is the commandFunc of a feed; see Feed.page.
type feedFunc[S, E any] func(S, FeedArgs) (FeedPage[E], encodedEvents, error)

func (f feedFunc[S, E]) call(state any, _ Meta, s *scratch) (err error) {
	*s.answer.(*FeedPage[E]), s.events, err = f(as[S](state), *s.args.(*FeedArgs))
	return err
}

// feedSource implements typed.FeedSource.
type feedSource[S any] struct {
	On[S]
	eventType *value.Type
	field     func(S) feedField
}

func (s feedSource[S]) EventType() *value.Type   { return s.eventType }
func (s feedSource[S]) feed(state any) feedField { return s.field(state.(S)) }

// Authorize sets a function that rejects a consumer by returning an error. It runs before events are delivered, and for a waiting
// consumer whenever the state that it accessed changes. It follows the rules of a [Read], and must not depend on args.After.
// A consumer with a long backlog may still receive one more page, which was read before the rejection. Authorize returns r.
func (r *FeedReader[S, E]) Authorize(check func(state S, args FeedArgs) error) *FeedReader[S, E] {
	r.authorize = check
	return r
}

// Requires is like [Command.Requires], and returns r.
func (r *FeedReader[S, E]) Requires(role string) *FeedReader[S, E] {
	r.Command.Requires(role)
	return r
}

// Internal is like [Command.Internal], and returns r.
func (r *FeedReader[S, E]) Internal() *FeedReader[S, E] {
	r.Command.Internal()
	return r
}

// Doc is like [Command.Doc], and returns r.
func (r *FeedReader[S, E]) Doc(summary string) *FeedReader[S, E] {
	r.Command.Doc(summary)
	return r
}

// Events yields each event after args.After once and in order, and waits for new events until ctx is done or the loop exits:
//
//	for event, err := range settings.Feed.Events(ctx, c, statemachine.FeedArgs{After: cursor}) { … }
//
// It retries for as long as the cluster is unavailable. Every error that it yields ends the loop, including [ErrTrimmed] and
// [ErrHistoryReset]. A restore is an error only if it has lost an event that the consumer had received.
func (r *FeedReader[S, E]) Events(ctx context.Context, streamer Streamer, args FeedArgs) iter.Seq2[FeedEvent[E], error] {
	return func(yield func(FeedEvent[E], error) bool) {
		for page, err := range r.Pages(ctx, streamer, args) {
			if err != nil {
				yield(FeedEvent[E]{}, err)
				return
			}
			for _, event := range page.Events {
				if !yield(event, nil) {
					return
				}
			}
		}
	}
}

// Pages is like [FeedReader.Events], but yields batches. The first page does not wait for events, so it may be empty.
//
// While the loop body handles a page of a long backlog, another goroutine requests the next one from streamer.
func (r *FeedReader[S, E]) Pages(ctx context.Context, streamer Streamer, args FeedArgs) iter.Seq2[FeedPage[E], error] {
	return func(yield func(FeedPage[E], error) bool) {
		isFirst := true
		deliver := func(response []byte) error {
			page, err := r.DecodeResponse(response)
			if err != nil {
				return err
			}
			if isWanted := isFirst || len(page.Events) > 0; isWanted && !yield(page, nil) {
				return feed.ErrStop
			}
			isFirst = false
			return nil
		}
		read := func(ctx context.Context, after string, minIndex uint64) (feed.Page, error) {
			response, err := r.readPage(ctx, streamer, args, Cursor(after), minIndex)
			return feed.Page{Cursor: r.untyped.declaration.FeedCursor(response), Deliver: func() error { return deliver(response) }}, err
		}
		err := feed.Consume(ctx, string(args.After), r.watchHead(ctx, streamer, args), read)
		if err != nil {
			yield(FeedPage[E]{}, err)
		}
	}
}

// watchHead yields the cursor of the topic's last event whenever it changes.
func (r *FeedReader[S, E]) watchHead(ctx context.Context, streamer Streamer, args FeedArgs) iter.Seq2[feed.Head, error] {
	args.After = FeedEnd
	return func(yield func(feed.Head, error) bool) {
		for u, err := range r.untyped.updates(ctx, streamer, &args, false) {
			if !errors.Is(err, ErrUnconfirmed) && !yield(feed.Head{Cursor: string(as[FeedPage[E]](u.Answer).Cursor), Index: u.Index}, err) {
				return
			}
		}
	}
}

// readPage returns one encoded page, and waits if the cluster is unavailable. feed.Consume explains minIndex.
func (r *FeedReader[S, E]) readPage(ctx context.Context, streamer Streamer, args FeedArgs, after Cursor, minIndex uint64) ([]byte, error) {
	args.After = after
	request, err := r.With(args)
	if err != nil {
		return nil, err
	}
	call := request
	call.minIndex = minIndex
	response, err := streamer.Call(ctx, call)
	if err == nil {
		return response, nil
	}
	// The first response of a watch is linearizable, and the streamer retries it after every transient error.
	for event, err := range streamer.Stream(ctx, request, false) {
		if !errors.Is(err, ErrUnconfirmed) {
			return bytes.Clone(event.Answer), err // the caller may change what it gets
		}
	}
	return nil, err
}
