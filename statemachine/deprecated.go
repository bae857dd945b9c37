package statemachine

import (
	"context"
	"io"
	"iter"

	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/internal/typed"
	"github.com/connectraft/connect/internal/value"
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

// Deprecated: This is internal to Connect, and has no replacement.
func (r Request) Declaration() *typed.Declaration { return private.Of(r).Declaration() }

// Deprecated: This is internal to Connect, and has no replacement. It implements [On].
func (c *Command[S, A, R]) Declaration() *typed.Declaration { return c.untyped.declaration }

// Deprecated: This is internal to Connect, and has no replacement.
func DurableOf(machine Machine) Durable { return typed.As[Durable](machine) }

// Deprecated: This is internal to Connect, and has no replacement. It implements [On].
func (e *EffectOf[S, A, R]) Declaration() *typed.Declaration { return e.record.declaration }

// Deprecated: This is internal to Connect, and has no replacement.
func FreezeOf(state any) (write func(w io.Writer) error) { return typed.FreezeOf(state) }

// Deprecated: This is internal to Connect, and has no replacement. It implements an interface of the snapshot encoder.
func (m *Map[K, V]) Stored() value.Sorted { return stored{m, m} }

// Deprecated: This is internal to Connect, and has no replacement. It implements an interface of the snapshot encoder.
func (o *Outbox[A]) Stored() value.Sorted { return stored{&o.entries, o} }

// Deprecated: This is internal to Connect, and has no replacement.
func (r Request) Shard() uint64 { return private.Of(r).Shard() }

// Deprecated: This is internal to Connect, and has no replacement. It implements an interface of the snapshot encoder.
func (t *Timers[K]) Stored() value.Sorted { return storedTimers{stored{&t.byKey, t}, t} }

// Deprecated: This is internal to Connect, and has no replacement. It implements an interface of the snapshot encoder.
func (f *Feed[E]) Stored() value.Sorted { return storedFeed{stored{&f.entries, f}, f} }

// Deprecated: This is internal to Connect, and has no replacement. It implements an interface of the snapshot encoder.
func (t *Table[K, V]) Stored() value.Sorted { return stored{&t.rows, t} }

// Deprecated: This is internal to Connect, and has no replacement. It implements an interface of the snapshot encoder.
func (x *Indexes) Stored() value.Sorted { return stored{&x.entries, x} }
