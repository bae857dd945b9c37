package statemachine

import (
	"fmt"
	"time"

	"github.com/connectraft/connect/internal/state/typed"
)

// ErrAbandoned is passed to the result handler for an item that reached its [EffectOf.MaxAge] or was canceled by an operator. Test
// for it with errors.Is. The outcome is unknown: the other system may have executed the call, or may still do so.
//
// An attempt can abandon its own item by returning Permanent(ErrAbandoned). Without [Permanent], it is retried like any error.
var ErrAbandoned = NewError("EFFECTABANDONED", "abandoned with an unknown outcome")

// OrderBy starts an item only after the result of the previous item with the same key is committed. Order is per shard and
// tenant, and a duplicate from a deposed leader may still arrive late. Items with the empty key are unordered.
//
// key must depend only on args, and must not modify them. If it panics, the item's attempts fail without making the call.
// Call OrderBy before Bind. It returns e.
func (e *EffectOf[S, A, R]) OrderBy(key func(args A) string) *EffectOf[S, A, R] {
	e.orderKey, e.policy().IsOrdered = key, key != nil
	return e
}

// Tenant shares attempts fairly between tenants, each of which gets at most half of the concurrency. It also enables
// [Outbox.TenantLen]. name runs on every replica, and has the same rules as the function of [EffectOf.OrderBy].
// Call Tenant before Bind. It returns e.
func (e *EffectOf[S, A, R]) Tenant(name func(args A) string) *EffectOf[S, A, R] {
	e.tenant, e.policy().HasTenants = name, name != nil
	return e
}

// Backoff sets the delay after an item's first failure, and the limit up to which it doubles (1 ms to 24 hours; the defaults are
// 100 ms and 30 seconds). Jitter shortens each delay by up to half. Call Backoff before Bind. It returns e.
func (e *EffectOf[S, A, R]) Backoff(first, limit time.Duration) *EffectOf[S, A, R] {
	e.policy().BackoffMin, e.policy().BackoffMax = first, limit
	return e
}

// MaxAge stops retrying an item when age has passed since [Outbox.Add], and passes [ErrAbandoned] to the result handler. A leader
// abandons an item only after it has attempted the item itself. The default, 0, retries indefinitely.
//
// If you add the option to a deployed effect, it applies once every member has it. Call MaxAge before Bind. It returns e.
func (e *EffectOf[S, A, R]) MaxAge(age time.Duration) *EffectOf[S, A, R] {
	e.policy().MaxAge = age
	return e
}

// Cancelable lets operators cancel items, which passes [ErrAbandoned] to the result handler. It is rolled out like [EffectOf.MaxAge].
// Call Cancelable before Bind. It returns e.
func (e *EffectOf[S, A, R]) Cancelable() *EffectOf[S, A, R] {
	e.policy().IsCancelable = true
	return e
}

func (e *EffectOf[S, A, R]) policy() *typed.EffectPolicy {
	return &e.record.declaration.Effect.EffectPolicy
}

// RetryAfter marks an error of an effect so that the next attempt starts after delay instead of the backoff. The delay is clamped
// to between 100 ms and 24 hours, and is ignored if it is not positive or the error is [Permanent]. A new leader does not know the
// delay. RetryAfter returns nil if err is nil.
func RetryAfter(err error, delay time.Duration) error {
	if err == nil || delay <= 0 {
		return err
	}
	return &typed.RetryAfterError{Err: err, Delay: min(max(delay, effectBackoffMin), effectDelayMax)}
}

// labelFunc returns the order key or the tenant of an item. It may be nil.
type labelFunc[A any] func(args A) string

// of calls f. It returns the empty label if f is nil or panics.
func (f labelFunc[A]) of(args A) (label string, err error) {
	if f == nil {
		return "", nil
	}
	defer func() {
		if v := recover(); v != nil {
			err = fmt.Errorf("panic in the function passed to OrderBy or Tenant: %v", v)
		}
	}()
	return typed.ShortLabel(f(args)), nil
}
