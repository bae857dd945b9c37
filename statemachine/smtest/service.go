package smtest

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"math"
	"sync"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/engine/contract"
	"github.com/connectraft/connect/internal/state/typed"
	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/statemachine"
)

// Service is a single in-memory replica with a manual clock, for testing business logic. It is a [statemachine.Streamer].
// It never runs effects; the test lists them with [Pending] and supplies their results with [Complete].
//
// Call and Stream are safe for concurrent use. The other operations fail the test on an error, so they must run on its goroutine.
type Service struct {
	t        testing.TB
	declared []*typed.Declaration

	mu      sync.Mutex
	machine statemachine.Machine
	meta    statemachine.Meta
	applied chan struct{} // closed and replaced by each write
}

// NewService returns a service with the given commands, timers, effects and versions. Its clock starts at 2026-01-01 UTC.
// It starts in the oldest supported version, unlike a new cluster, so that a test can create data before [Service.Activate].
func NewService[S any](t testing.TB, newState func() S, declarations ...statemachine.On[S]) *Service {
	t.Helper()
	s := &Service{t: t, applied: make(chan struct{})}
	var err error
	s.machine, err = statemachine.NewMachine(newState, declarations...)
	s.must(err)
	if store, ok := s.machine.(statemachine.Durable); ok {
		_, err = store.Open(t.TempDir())
		t.Cleanup(func() { s.must(store.Close()) })
		s.must(err)
	}
	_, s.declared = s.machine.(typed.Declarer).Declared()
	s.meta = statemachine.Meta{Time: startTime, Group: testGroup, Version: typed.VersionsOf(s.declared).Oldest}
	return s
}

func (s *Service) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatalf("smtest: %v", err)
	}
}

// Call implements [statemachine.Caller]. Each write gets its own log index, and does not advance the clock.
func (s *Service) Call(ctx context.Context, request statemachine.Request) ([]byte, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if request.IsRead {
		return s.machine.Query(request.Command)
	}
	response, err := s.apply(request.Command)
	if d := private.Of(request).Declaration(); err == nil && d.Waits() && d.Wait.MustWait(response) {
		if condition, _ := s.machine.Query(request.Command); d.Wait.Available(condition) > 0 {
			return nil, fmt.Errorf("smtest: '%s' has failed with %s, although the function given to Waits returns more than 0",
				d.Name, d.Wait.Failure.Code)
		}
	}
	return response, err
}

// Stream implements [statemachine.Streamer], for Watch and Await. Unlike in a cluster, waiters are served in any order.
func (s *Service) Stream(ctx context.Context, request statemachine.Request, _ bool) iter.Seq2[statemachine.StreamEvent, error] {
	return func(yield func(statemachine.StreamEvent, error) bool) {
		for ctx.Err() == nil {
			s.mu.Lock()
			answer, err := s.machine.Query(request.Command)
			event, applied := statemachine.StreamEvent{Index: s.meta.Index, Answer: answer}, s.applied
			s.mu.Unlock()

			if d := private.Of(request).Declaration(); d.Waits() {
				event.Answer = typed.TurnIf(d.Wait.Available(answer) > 0)
			}
			if !yield(event, err) || err != nil {
				return
			}
			select {
			case <-applied:
			case <-ctx.Done():
			}
		}
		yield(statemachine.StreamEvent{}, context.Cause(ctx))
	}
}

func (s *Service) apply(command []byte) ([]byte, error) {
	close(s.applied)
	s.applied = make(chan struct{})
	s.meta.Index++
	return s.machine.Apply(s.meta, command)
}

// Now returns the replicated time.
func (s *Service) Now() time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.meta.Time
}

// stalledTicksMax limits the consecutive ticks of Advance at one time.
const stalledTicksMax = 10_000

// Advance moves the clock forward by d. It stops at each deadline on the way to fire the timers that are due, including
// those that a handler has set, and to call a [statemachine.Waker].
func (s *Service) Advance(d time.Duration) {
	s.t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	if d < 0 {
		s.t.Fatalf("smtest: Advance(%v): replicated time cannot decrease", d)
	}
	end := s.meta.Time.Add(d)
	for stalled := 0; stalled < stalledTicksMax; stalled++ {
		next := nextWake(s.machine)
		if next.IsZero() || next.After(end) {
			s.meta.Time = end
			return
		}
		if next.After(s.meta.Time) {
			s.meta.Time, stalled = next.UTC(), 0
		}
		_, err := s.apply(typed.Tick())
		s.must(err)
	}
	s.t.Fatalf("smtest: a deadline is still due after %d ticks at %s; a timer's handler or Wake must set a later one",
		stalledTicksMax, showTime(s.meta.Time))
}

// Outage moves the clock forward by d without a log entry, as a loss of the quorum does; see [statemachine.Grace].
func (s *Service) Outage(d time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.meta.Time = s.meta.Time.Add(max(d, 0))
}

// Activate upgrades the service to version, running each upgrade function on the way.
// It does not wait for the build of an index, so call [Service.Advance] between two versions that add one.
func (s *Service) Activate(version int) {
	s.t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	if newest := typed.VersionsOf(s.declared).Newest; version < s.meta.Version || version > newest {
		s.t.Fatalf("smtest: Activate(%d): the active version is %d, and the newest declared one is %d", version, s.meta.Version, newest)
	}
	for s.meta.Version < version {
		s.meta.Version++
		_, err := s.apply(contract.Upgrade(s.meta.Version))
		s.must(err)
	}
}

// PendingEffect is an item of an outbox that has no result yet.
type PendingEffect[A any] struct {
	// Key is the key that Outbox.Add returned.
	Key string
	// Args is a copy of the arguments.
	Args A
}

// Pending returns the items in the outbox of an effect, oldest first.
func Pending[S, A, R any](s *Service, effect *statemachine.EffectOf[S, A, R]) (pending []PendingEffect[A]) {
	s.t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	items, err := typed.DeclarationOf(effect).Effect.Fetch(s.machine.Query, typed.Selection{Limit: math.MaxInt})
	s.must(err)
	for _, item := range items {
		pending = append(pending, PendingEffect[A]{item.Key, item.Args.(A)})
	}
	return pending
}

// checkOrder returns an error if the item with the given key waits for an earlier one.
func (s *Service) checkOrder(e *typed.Effect, key string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	items, err := e.Fetch(s.machine.Query, typed.Selection{Limit: math.MaxInt, OnlyIDs: true})
	for _, item := range items {
		if item.Key == key && firstInOrder(items, item).Key != key {
			return fmt.Errorf("cannot complete %s: an earlier item with the order key %q is pending", key, item.OrderKey)
		}
	}
	return err
}

// Complete delivers the result of the effect with the given key. A non-nil failure counts as [statemachine.Permanent],
// because other errors never reach the state. As in a cluster, a result for a key that is not pending does nothing, so
// calling Complete twice tests a duplicate. The test fails if an earlier item with the same order key is pending, unless the effect
// is cancelable and failure is [statemachine.ErrAbandoned].
func Complete[S, A, R any](s *Service, effect *statemachine.EffectOf[S, A, R], key string, result R, failure error) {
	s.t.Helper()
	e := typed.DeclarationOf(effect).Effect
	if isCanceled := e.IsCancelable && errors.Is(failure, statemachine.ErrAbandoned); e.IsOrdered && !isCanceled {
		s.must(s.checkOrder(e, key))
	}
	request, err := e.Result(key, result, failure)
	s.must(err)
	_, err = s.Call(context.Background(), request.(statemachine.Request))
	s.must(err)
}
