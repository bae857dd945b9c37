package smtest_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
	"github.com/connectraft/connect/statemachine/smtest"
)

// rentals bills each rental when it ends.
type rentals struct {
	Status statemachine.Map[int, string]
	Ends   statemachine.Timers[int]
	Bills  statemachine.Outbox[int]
}

func newRentals() *rentals { return new(rentals) }

func endsOf(s *rentals) *statemachine.Timers[int]  { return &s.Ends }
func billsOf(s *rentals) *statemachine.Outbox[int] { return &s.Bills }

var (
	rent = statemachine.Write("rent", func(s *rentals, m statemachine.Meta, d time.Duration) (int, error) {
		id := s.Status.Len() + 1
		s.Status.Set(id, fmt.Sprintf("version %d, group %d", m.Version, m.Group))
		s.Ends.Set(id, m.Time.Add(d))
		return id, nil
	})
	rental = statemachine.Read("rental", func(s *rentals, id int) (string, error) {
		status, _ := s.Status.Get(id)
		return status, nil
	})
	endRental = statemachine.Timer("end", endsOf, func(s *rentals, m statemachine.Meta, id int) {
		s.Status.Set(id, "ended "+m.Time.Format(time.Kitchen))
		s.Bills.Add(m, id)
	})
	bill = statemachine.Effect("bill", billsOf, func(s *rentals, _ statemachine.Meta, id int, receipt string, err error) {
		s.Status.Set(id, fmt.Sprint(receipt, err))
	})
	rentals2 = statemachine.Upgrade(2, func(s *rentals, _ statemachine.Meta) error {
		if status, ok := s.Status.Get(1); ok {
			s.Status.Set(1, strings.ToUpper(status))
		}
		return nil
	})
)

func drawRental(r *rand.Rand) (statemachine.Request, error) {
	if id, ok := smtest.Earlier(r, rent); ok && r.IntN(4) > 0 {
		return rental.With(1 + r.IntN(id))
	}
	return rent.With(time.Hour)
}

func TestService(t *testing.T) {
	s := smtest.NewService(t, newRentals, rent, rental, endRental, bill, rentals2)
	want := func(statuses ...string) {
		t.Helper()
		for i, want := range statuses {
			if got, err := rental.Call(t.Context(), s, i+1); got != want || err != nil {
				t.Fatalf("rental %d: got %q, %v, want %q", i+1, got, err, want)
			}
		}
	}
	for _, d := range []time.Duration{time.Hour, 2 * time.Hour} {
		if _, err := rent.Call(t.Context(), s, d); err != nil {
			t.Fatal(err)
		}
		s.Activate(2)
	}
	start := s.Now()
	s.Advance(time.Hour - 1)
	want("VERSION 1, GROUP 1", "version 2, group 1")
	s.Advance(time.Hour + 1)
	want("ended 1:00AM", "ended 2:00AM")

	pending := smtest.Pending(s, bill)
	if len(pending) != 2 || pending[1].Args != 2 || s.Now().Sub(start) != 2*time.Hour {
		t.Fatalf("pending at %v: %v", s.Now(), pending)
	}
	smtest.Complete(s, bill, pending[1].Key, "", errors.New("declined"))
	smtest.Complete(s, bill, pending[0].Key, "paid", nil)
	smtest.Complete(s, bill, pending[0].Key, "duplicate", nil)
	want("paid<nil>", "declined")
	if pending := smtest.Pending(s, bill); len(pending) > 0 {
		t.Errorf("still pending: %v", pending)
	}
}

func TestCheckRunsEvents(t *testing.T) {
	t.Setenv("CONNECT_SEED", "1")
	smtest.Results(t, bill, func(*rand.Rand, int) (string, error) { return "paid", nil })
	t.Run("correct", func(t *testing.T) {
		smtest.Declare(t, endRental, rentals2)
		r := &recorder{TB: t}
		smtest.Check(r, newRentals, drawRental)
		wantFailure(t, r)
		if strings.Contains(r.log, "warning") {
			t.Error(r.log)
		}
	})
	t.Run("simulated", func(t *testing.T) {
		t.Setenv("CONNECT_SEED", "2")
		smtest.Simulate(t, server.Typed(newRentals, rent, rental, endRental, bill, rentals2), drawRental)
	})
}

func TestCheckFindsMistakesInHandlers(t *testing.T) {
	panicOn := func(bad string) statemachine.On[*rentals] {
		return statemachine.Effect("bill", billsOf, func(_ *rentals, _ statemachine.Meta, _ int, receipt string, err error) {
			if strings.Contains(fmt.Sprint(receipt, err), bad) {
				panic(bad)
			}
		})
	}
	for want, mistake := range map[string]statemachine.On[*rentals]{
		"panic: paid":    panicOn("paid"),
		"panic: failure": panicOn("failure"),
		"Timers were due": statemachine.Timer("end", endsOf, func(s *rentals, _ statemachine.Meta, id int) {
			s.Status.Set(id, fmt.Sprint(rand.Int()))
		}),
		"changes the initial state": statemachine.Upgrade(2, func(s *rentals, _ statemachine.Meta) error {
			s.Status.Set(0, "")
			return nil
		}),
		"upgrade to version 2: panic": statemachine.Upgrade(2, func(s *rentals, _ statemachine.Meta) error {
			if s.Status.Len() > 0 {
				panic("old data")
			}
			return nil
		}),
	} {
		t.Run(want, func(t *testing.T) {
			smtest.Declare(t, mistake, endRental) // the first declaration of a name counts
			smtest.Results(t, bill, func(*rand.Rand, int) (string, error) { return "paid", nil })
			r := &recorder{TB: t}
			smtest.Check(r, newRentals, drawRental)
			wantFailure(t, r, want)
		})
	}
}

func TestClusterRunsEvents(t *testing.T) {
	t.Parallel()
	bound := bill.Bind(func(context.Context, statemachine.Caller, string, int) (string, error) { return "paid", nil })
	c := smtest.NewCluster(t, server.Typed(newRentals, rent, rental, endRental, bound, rentals2), 1).Client()
	for want, d := range map[string]time.Duration{"paid<nil>": 0, "version 2, group 1": time.Hour} {
		id, err := rent.Call(t.Context(), c, d)
		if err != nil {
			t.Fatal(err)
		}
		for status, err := range rental.Watch(t.Context(), c, id) {
			if err != nil || strings.HasPrefix(status, "version 1") {
				t.Fatalf("got %q, %v, want %q", status, err, want)
			}
			if status == want {
				break
			}
		}
	}
}
