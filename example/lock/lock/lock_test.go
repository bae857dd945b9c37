package lock_test

import (
	"errors"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/connectraft/connect/example/lock/lock"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/internal/test/servertest"
	"github.com/connectraft/connect/internal/test/waittest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
	"github.com/connectraft/connect/statemachine/smtest"
)

func draw(r *rand.Rand) (statemachine.Request, error) {
	a := lock.AcquireArgs{Name: string(rune('a' + r.IntN(5))), Owner: string(rune('x' + r.IntN(3))),
		For: time.Duration(r.IntN(10)) * time.Second}
	switch r.IntN(3) {
	case 0:
		return lock.Release.With(lock.ReleaseArgs{Name: a.Name, Owner: a.Owner})
	case 1:
		return lock.Holder.With(a.Name)
	}
	return lock.Acquire.With(a)
}

func TestState(t *testing.T) { smtest.Check(t, lock.New, draw) }

// TestLeaseExpires acquires a lock whose owner has stopped renewing it.
func TestLeaseExpires(t *testing.T) { nettest.Virtual(t, testLeaseExpires) }

func testLeaseExpires(t *testing.T) {
	c := servertest.Start(t, server.Typed(lock.New, lock.Acquire, lock.Release, lock.Holder), 3)
	caller := c.Client(nettest.Dialer(t))
	first, err := lock.Acquire.Call(t.Context(), caller, lock.AcquireArgs{Name: "door", Owner: "ann", For: time.Second})
	if err != nil {
		t.Fatal(err)
	}
	c.Kill(slices.IndexFunc(c.Servers, (*server.Server).IsLeader))
	if err := waittest.Until(func() string { return "" }, func() bool { // only reads, so no write advances the replicated time
		lease, err := lock.Holder.Call(t.Context(), caller, "door")
		if err != nil {
			t.Fatal(err)
		}
		return lease.Owner == ""
	}); err != nil {
		t.Fatalf("the lease did not expire: %v", err)
	}
	second, err := lock.Acquire.Call(t.Context(), caller, lock.AcquireArgs{Name: "door", Owner: "bob", For: time.Hour})
	if err != nil || second.Token <= first.Token {
		t.Errorf("got %+v, %v, want a token after %d", second, err, first.Token)
	}
	lease, err := lock.Acquire.Call(t.Context(), caller, lock.AcquireArgs{Name: "door", Owner: "ann", For: time.Hour})
	if !errors.Is(err, lock.ErrHeld) || lease.Owner != "bob" {
		t.Errorf("got %+v, %v, want bob and %v", lease, err, lock.ErrHeld)
	}
}

func TestWaiterGetsExpiredLock(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		c := servertest.Start(t, server.Typed(lock.New, lock.Acquire, lock.Release, lock.Holder), 1).Client(nettest.Dialer(t))
		var previous lock.Lease
		for _, owner := range []string{"ann", "bob"} {
			lease, err := lock.Acquire.Await(t.Context(), c, lock.AcquireArgs{Name: "door", Owner: owner, For: time.Minute})
			if err != nil || lease.Owner != owner || lease.Until.Before(previous.Until.Add(time.Minute)) {
				t.Fatalf("got %+v, %v, want a lease of %s that starts after %+v", lease, err, owner, previous)
			}
			previous = lease
		}
	})
}
