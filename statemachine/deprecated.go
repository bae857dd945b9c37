package statemachine

import (
	"context"
	"iter"
)

// Deprecated: Use [ErrHistoryReset].
var ErrBegunAnew = ErrHistoryReset

// Deprecated: Use [ErrWatchLimit].
var ErrFollowLimit = ErrWatchLimit

// Deprecated: Use [ErrCorrupt].
var ErrDamaged = ErrCorrupt

// Deprecated: Use [StreamEvent].
//
//go:fix inline
type Notice = StreamEvent

// Deprecated: Use [QuickReader].
//
//go:fix inline
type Quicker = QuickReader

// Deprecated: Use [Command.Watch].
//
//go:fix inline
func (c *Command[S, A, R]) Follow(ctx context.Context, streamer Streamer, args A) iter.Seq2[R, error] {
	return c.Watch(ctx, streamer, args)
}

// Deprecated: Use [Command.DecodeResponse].
//
//go:fix inline
func (c *Command[S, A, R]) Answer(encoded []byte) (R, error) { return c.DecodeResponse(encoded) }

// Deprecated: Use [FromStateMachine].
//
//go:fix inline
func Typed[C, R any](machine StateMachine[C, R], codec Codec[C, R]) Machine {
	return FromStateMachine(machine, codec)
}
