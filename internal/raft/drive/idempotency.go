package drive

import (
	"context"
	"errors"

	"github.com/connectraft/connect/internal/raft/replica"
)

// ErrKeysUnsupported rejects a write with an idempotency key, because a member may be unable to apply it.
var ErrKeysUnsupported = errors.New("idempotency keys can first be used when all members are connected and support them")

type idempotencyContextKey struct{}

// WithIdempotencyKey returns a context that makes node.Group.Propose attach key to its command.
func WithIdempotencyKey(ctx context.Context, key replica.IdempotencyKey) context.Context {
	return context.WithValue(ctx, idempotencyContextKey{}, key)
}

// IdempotencyKeyOf returns a copy of the key in ctx, or nil.
func IdempotencyKeyOf(ctx context.Context) *replica.IdempotencyKey {
	if key, ok := ctx.Value(idempotencyContextKey{}).(replica.IdempotencyKey); ok {
		return new(key)
	}
	return nil
}

// HasUsedKeys reports whether the applied part of the log contains a write with an idempotency key.
func (a *Applier) HasUsedKeys() bool { return a.keepKeysFrom.Load() != 0 }
