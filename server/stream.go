package server

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"time"

	"github.com/connectraft/connect/internal/engine/raft/drive"
	"github.com/connectraft/connect/internal/engine/shard"
	"github.com/connectraft/connect/internal/system/async"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server/internal/commands"
	"github.com/connectraft/connect/server/internal/request/backend"
	"github.com/connectraft/connect/server/internal/request/watch"
	"github.com/connectraft/connect/statemachine"
)

var (
	_ statemachine.Streamer = (*Server)(nil)
	_ statemachine.Streamer = groupCaller{}
)

// Stream watches a read command on group 1, in-process. It is usually called through the command's Watch method:
//
//	for hold, err := range seats.Holder.Watch(ctx, s, "1A") { … }
//
// If this node loses its leader, the iterator yields statemachine.ErrUnconfirmed once and then waits for a new leader. When
// the server is closed, the iterator yields node.ErrClosed and stops.
func (s *Server) Stream(ctx context.Context, request statemachine.Request, progressNotify bool) iter.Seq2[statemachine.StreamEvent, error] {
	return s.GroupStreamer(backend.FirstGroup).Stream(ctx, request, progressNotify)
}

// GroupStreamer is like [Server.Group], but the result also supports watches.
func (s *Server) GroupStreamer(id uint64) statemachine.Streamer {
	return groupCaller{server: s, id: id}
}

func (c groupCaller) Stream(ctx context.Context, request statemachine.Request, progressNotify bool) iter.Seq2[statemachine.StreamEvent, error] {
	return func(yield func(statemachine.StreamEvent, error) bool) {
		l := &localStream{groupCaller: c, yield: yield, progressNotify: progressNotify}
		if err := l.run(ctx, request); err != nil {
			yield(statemachine.StreamEvent{}, err)
		}
	}
}

// localStream is one loop over Stream. It runs on the goroutine of that loop.
type localStream struct {
	groupCaller
	yield          func(statemachine.StreamEvent, error) bool
	progressNotify bool
	servedAt       time.Time // when the stream began or last had a message
	isTold         bool      // ErrUnconfirmed was yielded since
}

// run returns the error that ends the stream, or nil if the loop was left.
func (l *localStream) run(ctx context.Context, request statemachine.Request) error {
	b := l.server.backend
	read, err := l.server.admit(l.id, request)
	if err != nil {
		return err
	}
	if !request.IsRead && !read.Spec.Declaration.Waits() {
		return asRejection(errors.New("ERR only a read can be watched, or a write that is declared with Waits"))
	}
	outbox := b.Watches.NewStream()
	defer outbox.Close()
	for l.servedAt = time.Now(); ctx.Err() == nil; {
		if err = outbox.Watch(watch.Request{Group: read.Group, Query: read.Command, ProgressNotify: l.progressNotify}); err == nil {
			err = l.receive(ctx, outbox, &read.Validated)
		}
		if err == nil || ctx.Err() == nil && !isPassing(err) {
			return err
		}
		// A node that has just started has no leader either, and that is not worth telling.
		if ctx.Err() == nil && !l.isTold && time.Since(l.servedAt) >= 2*b.ElectionTimeout() {
			if l.isTold = true; !l.yield(statemachine.StreamEvent{}, fmt.Errorf("%w: %w", statemachine.ErrUnconfirmed, err)) {
				return nil
			}
		}
		async.Sleep(ctx, b.Config.Raft.Tick)
	}
	return context.Cause(ctx)
}

// receive yields messages until the subscriber or ctx ends, or the loop is left, which is no error.
func (l *localStream) receive(ctx context.Context, outbox *watch.Stream, read *commands.Validated) error {
	for ctx.Err() == nil {
		m, ok := outbox.Next()
		if !ok {
			select {
			case <-outbox.Ready():
			case <-ctx.Done():
			}
			continue
		}
		if m.Err != nil {
			return m.Err
		}
		notice := statemachine.StreamEvent{Generation: m.Generation, Index: m.Index}
		if m.Response != nil {
			notice.Answer = read.ConvertResponse(m.Response.Bytes)
		}
		if l.servedAt, l.isTold = time.Now(), false; !l.yield(notice, nil) {
			return nil
		}
	}
	return ctx.Err()
}

// isPassing reports whether this node may serve a subscriber again that it has ended with err. A removed node may: it can be added
// again, and a peer that lags may have been wrong.
func isPassing(err error) bool {
	return !drive.IsAny(err, statemachine.ErrWatchLimit, node.ErrClosed, node.ErrGroupFailed,
		node.ErrGroupRemoved, node.ErrQueryPanic, node.ErrTooLarge, shard.ErrFatalRead)
}
