package statemachine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"time"

	"github.com/connectraft/connect/internal/state/typed"
	"github.com/connectraft/connect/internal/state/value"
)

// EffectOf is a call to another system, with arguments of type A and results of type R, in a service whose state has type S.
// [Effect] creates one.
//
// The leader runs effects within these limits:
//
//   - Retries, and items inherited from another leader, get at most half of the concurrency. An item in its backoff takes none,
//     and a leader change resets the backoff.
//   - It schedules the oldest 250,000 items of an outbox. Later ones wait, whatever their order key or tenant.
//   - A result above limits.command fails the attempt. During an upgrade, a result waits until all members know its fields.
//   - A call that ignores its timeout is retried, but its late success still counts. Beyond 1,000 such calls per outbox and node,
//     they count against the concurrency and are not retried.
//   - Shutdown, draining, transfers and leader balancing wait up to 3 seconds for running effects. An automatic transfer from a
//     slow, full or snapshotting leader does not.
//   - An outbox logs at most one retried error in ten seconds.
type EffectOf[S, A, R any] struct {
	outbox func(S) *Outbox[A]
	done   func(S, Meta, A, R, error)
	// record and list are the internal write and read. Both have the name of the effect.
	record, list *untypedCommand
	// argsType describes A. It is nil if A cannot be stored, in which case NewMachine rejects the state.
	argsType *value.Type

	orderKey, tenant labelFunc[A]
}

// effectRecord is the argument of an effect's internal write. It is part of the log format.
type effectRecord[R any] struct {
	Key     string
	Result  R
	Failure *typed.Failure
	// Resume is the generation in which an operator resumes effects. If it is set, the other fields are zero.
	Resume string
}

const (
	effectConcurrency    = 64
	effectConcurrencyMax = 10_000
	effectTimeout        = 30 * time.Second
	effectBackoffMin     = 100 * time.Millisecond
	effectBackoffMax     = 30 * time.Second
	// effectDelayMax limits the arguments of Backoff and RetryAfter.
	effectDelayMax = 24 * time.Hour
	// failureBytesMax limits the message of a permanent error in the log.
	failureBytesMax = 1 << 10
)

// Effect declares the call that is made for each item of an [Outbox]. outbox returns the address of the state's field.
// [EffectOf.Bind] supplies the function that makes the call.
//
// The first result that reaches the log removes the item and calls done; later results are ignored. Like a write, done runs
// on every replica and must be deterministic. err is nil unless the call returned a [Permanent] error, the item's arguments
// cannot be encoded, or it is [ErrAbandoned]. Results are stored in the log, so R must stay compatible like the arguments of a
// [Command].
//
// name is part of each item's key, so it must never change.
func Effect[S, A, R any](name string, outbox func(state S) *Outbox[A],
	done func(state S, meta Meta, args A, result R, err error)) *EffectOf[S, A, R] {
	e := &EffectOf[S, A, R]{outbox: outbox, done: done, record: new(untypedCommand), list: new(untypedCommand)}
	e.argsType, _ = value.Of(reflect.TypeFor[A]())
	list := func(state S, s typed.Selection) ([]selectedItem, error) {
		return outbox(state).selectItems(s, e.encodeItem), nil
	}
	e.list.declare(name, true, reflect.TypeFor[typed.Selection](), reflect.TypeFor[[]selectedItem](),
		&readFunc[S, typed.Selection, []selectedItem]{list}).Func = list
	d := e.record.declare(name, false, reflect.TypeFor[effectRecord[R]](), reflect.TypeFor[struct{}](),
		&writeFunc[S, effectRecord[R], struct{}]{e.applyRecord})
	d.Source, d.Func, d.IsInternal, d.Frees = e, done, true, true
	d.Effect = &typed.Effect{
		EffectPolicy: typed.EffectPolicy{Concurrency: effectConcurrency, Timeout: effectTimeout,
			BackoffMin: effectBackoffMin, BackoffMax: effectBackoffMax},
		Observe: func(state any, removed func(int64, bool)) { outbox(state.(S)).onRemove = removed },
		Backlog: func(state any) typed.Backlog { return outbox(state.(S)).backlog() },
		Fetch:   e.fetch,
		Result: func(key string, result any, failure error) (any, error) {
			r, _ := result.(R) // nil stands for the zero value
			return e.encodeResult(key, r, failure)
		},
		Resume: func(generation string) ([]byte, error) {
			request, err := encodeRequest(e.record, effectRecord[R]{Resume: generation})
			return request.Command, err
		},
	}
	return e
}

// Limit sets how many attempts run at once on a node (1 to 10,000; the default is 64), and the time after which the context of
// an attempt expires (the default is 30 seconds). Call it before Bind. Limit returns e.
func (e *EffectOf[S, A, R]) Limit(concurrency int, timeout time.Duration) *EffectOf[S, A, R] {
	e.policy().Concurrency, e.policy().Timeout = concurrency, timeout
	return e
}

// Bind returns a copy of the effect that calls run for each item. Pass the copy to server.Typed; a server does not start with
// an unbound effect.
//
// The leader of the group calls run at least once per item, concurrently, and unordered without [EffectOf.OrderBy]. Attempts
// for one item can overlap after a leader change, so the receiver must deduplicate by key. Errors, timeouts and panics are retried
// with backoff until run returns nil or a [Permanent] error, or the item reaches its [EffectOf.MaxAge].
//
// run must return when ctx is done, which happens after the timeout or when the node loses leadership. A call that is
// still running a second after the timeout is abandoned, and the item is retried. caller sends commands to the item's group, or
// on a sharded cluster to the shard of each command's key.
func (e *EffectOf[S, A, R]) Bind(run func(ctx context.Context, caller Caller, key string, args A) (R, error)) On[S] {
	bound := Effect(e.record.declaration.Name, e.outbox, e.done).OrderBy(e.orderKey).Tenant(e.tenant)
	*bound.policy() = *e.policy()
	if run == nil {
		return bound
	}
	bound.record.declaration.Effect.Run = func(ctx context.Context, caller any, item typed.Item) ([]byte, error) {
		result, err := run(ctx, caller.(Caller), item.Key, item.Args.(A))
		if err != nil && !isPermanent(err) {
			return nil, err
		}
		request, err := bound.encodeResult(item.Key, result, err)
		return request.Command, err
	}
	return bound
}

// Permanent marks an error of an effect as its result, so that the effect is not retried. Use it only if the other system has
// definitely rejected the call. An error that wraps context.Canceled or context.DeadlineExceeded is retried despite the mark,
// because its outcome is unknown. Permanent(nil) is nil.
//
// The result handler receives the first KiB of the message, and the code of an error declared with [NewError].
func Permanent(err error) error {
	if err == nil {
		return nil
	}
	return permanentError{err}
}

type permanentError struct{ error }

func (e permanentError) Unwrap() error { return e.error }

func isPermanent(err error) bool {
	_, isMarked := errors.AsType[permanentError](err)
	return isMarked && !errors.Is(err, context.Canceled) && !errors.Is(err, context.DeadlineExceeded)
}

func (e *EffectOf[S, A, R]) encodeResult(key string, result R, err error) (Request, error) {
	failure := failureOf(err)
	if failure != nil {
		failure.Text = strings.ToValidUTF8(failure.Text[:min(len(failure.Text), failureBytesMax)], "")
	}
	return encodeRequest(e.record, effectRecord[R]{Key: key, Result: result, Failure: failure})
}

func (e *EffectOf[S, A, R]) applyRecord(state S, meta Meta, r effectRecord[R]) (struct{}, error) {
	isAbandoned := r.Failure != nil && r.Failure.Code == ErrAbandoned.Code()
	if r.Resume != "" {
		e.outbox(state).resume(r.Resume)
	} else if args, isPending := e.outbox(state).take(r.Key, isAbandoned); isPending {
		var err error
		if r.Failure != nil {
			err = &Error{code: r.Failure.Code, text: r.Failure.Text}
		}
		e.done(state, meta, args, r.Result, err)
	}
	return struct{}{}, nil
}

// fetch implements typed.Effect.Fetch. The items are encoded and decoded, so they share no memory with the state.
func (e *EffectOf[S, A, R]) fetch(read func([]byte) ([]byte, error), s typed.Selection) ([]typed.Item, error) {
	request, err := encodeRequest(e.list, s)
	if err != nil {
		return nil, err
	}
	response, err := read(request.Command)
	if err != nil {
		return nil, err
	}
	selected, err := decodeResponse[[]selectedItem](e.list, response)
	if err != nil {
		return nil, err
	}
	items := make([]typed.Item, len(selected))
	for i, item := range selected {
		items[i] = typed.Item{ID: item.ID, Key: item.Key, OrderKey: strings.Clone(item.OrderKey), Tenant: strings.Clone(item.Tenant)}
		if item.LabelErr != nil {
			items[i].LabelErr = errorOf(item.LabelErr)
		}
		if !s.OnlyIDs {
			items[i].Args, items[i].Err = e.decodeArgs(item)
		}
		if items[i].Err != nil && !s.AllowInvalid {
			return nil, fmt.Errorf("%s: %w", item.Key, items[i].Err)
		}
	}
	return items, nil
}

func (e *EffectOf[S, A, R]) encodeItem(id int64, entry outboxEntry[A], withArgs bool) selectedItem {
	orderKey, orderErr := e.orderKey.of(entry.Args)
	tenant, tenantErr := e.tenant.of(entry.Args)
	item := selectedItem{ID: id, Key: entry.Key, OrderKey: orderKey, Tenant: tenant, LabelErr: failureOf(cmp.Or(orderErr, tenantErr))}
	if withArgs {
		args, err := e.argsType.AppendElement(nil, reflect.ValueOf(&entry.Args).Elem())
		item.Args, item.Err = args, failureOf(err)
	}
	return item
}

func (e *EffectOf[S, A, R]) decodeArgs(item selectedItem) (args A, err error) {
	if item.Err != nil {
		return args, fmt.Errorf("cannot encode the arguments: %s", item.Err.Text)
	}
	if err := e.argsType.ParseElement(item.Args, reflect.ValueOf(&args).Elem()); err != nil {
		return args, fmt.Errorf("cannot decode the arguments: %w", err)
	}
	return args, nil
}

func (e *EffectOf[S, A, R]) bind(stateOf[S]) (binding, error) {
	d := e.record.declaration
	if e.outbox == nil || e.done == nil {
		return nil, fmt.Errorf("effect %s was declared with a nil function", d.Name)
	}
	if n := d.Effect.Concurrency; n < 1 || n > effectConcurrencyMax || d.Effect.Timeout <= 0 {
		return nil, fmt.Errorf("effect %s: Limit(%d, %v): want a concurrency of 1 to %d and a positive timeout",
			d.Name, n, d.Effect.Timeout, effectConcurrencyMax)
	}
	if first, limit := d.Effect.BackoffMin, d.Effect.BackoffMax; first < time.Millisecond || limit < first || limit > effectDelayMax {
		return nil, fmt.Errorf("effect %s: Backoff(%v, %v): want 1ms <= first <= limit <= %v", d.Name, first, limit, effectDelayMax)
	}
	if d.Effect.MaxAge < 0 {
		return nil, fmt.Errorf("effect %s: MaxAge(%v): want a positive age, or 0 for no limit", d.Name, d.Effect.MaxAge)
	}
	record, recordErr := e.record.bind()
	list, listErr := e.list.bind()
	attach := func(state any) anyOutbox {
		o := e.outbox(state.(S))
		if o != nil {
			o.attach(d.Name, e.tenant)
		}
		return o
	}
	return &boundEffect{binding: record, list: list, declaration: d, attach: attach}, errors.Join(recordErr, listErr)
}

// boundEffect applies the internal write of an effect, and serves its internal read.
type boundEffect struct {
	binding
	list        binding
	declaration *typed.Declaration
	// attach calls Outbox.attach, and returns a pointer to the outbox.
	attach func(state any) anyOutbox
}

// anyOutbox is an *Outbox[A] for any A.
type anyOutbox interface{ recountTenants() }

// recountTenants must be called after the state is loaded from a snapshot or from disk.
func (m *machine) recountTenants() {
	for _, e := range m.effects {
		e.attach(m.state).recountTenants()
	}
}

func (b *boundEffect) query(state any, args []byte) ([]byte, error) {
	return b.list.query(state, args)
}

func (b *boundEffect) address(state any) any { return b.attach(state) }

// Declaration implements [On], and is not for users.
func (e *EffectOf[S, A, R]) Declaration() *typed.Declaration { return e.record.declaration }
