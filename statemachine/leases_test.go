package statemachine_test

import (
	"context"
	"errors"
	"maps"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/connectraft/connect/internal/engine/shard"
	"github.com/connectraft/connect/internal/state/typed"
	"github.com/connectraft/connect/internal/system/errcode"
	"github.com/connectraft/connect/statemachine"
	"github.com/connectraft/connect/statemachine/smtest"
)

const rentalTime = 15 * time.Second

type garage struct {
	Cars     statemachine.Leases[int, string]
	Returned []string
}

type rentArgs struct {
	Car    int
	Driver string
	Fails  bool
	User   string `connect:"user"`
}

type rental = statemachine.Grant[int, string]

func newGarage() *garage { return new(garage) }

func garageCars(g *garage) *statemachine.Leases[int, string] { return &g.Cars }

func (g *garage) rent(meta statemachine.Meta, a rentArgs) (rental, error) {
	if a.Fails {
		g.Cars.Delete(a.Car)
	}
	grant, err := g.Cars.Grant(meta, a.Car, a.Driver, a.User)
	if a.Fails {
		return rental{}, errors.New("declined")
	}
	return grant, err
}

func (g *garage) rentable(a rentArgs) int {
	if _, isHeld := g.Cars.Get(a.Car); isHeld {
		return 0
	}
	return 1
}

func (g *garage) returned(_ statemachine.Meta, _ int, driver string) {
	g.Returned = append(g.Returned, driver)
}

func (g *garage) Retain(func(string) bool) {}

var (
	carLease    = statemachine.Lease("car", garageCars, rentalTime, (*garage).returned)
	rentCar     = statemachine.Write("rent", (*garage).rent).Waits(statemachine.ErrHeld, (*garage).rentable)
	tryCar      = statemachine.Write("try", (*garage).rent)
	listReturns = statemachine.Read("returns", func(g *garage, _ struct{}) (string, error) {
		return strings.Join(g.Returned, " "), nil
	})
)

func newGarageService(t *testing.T) *smtest.Service {
	return smtest.NewService(t, newGarage, carLease, rentCar, tryCar, listReturns, statemachine.Atomic[*garage]())
}

func mustRent(t *testing.T, s *smtest.Service, a rentArgs) statemachine.LeaseArgs[int] {
	t.Helper()
	grant, err := rentCar.Call(t.Context(), s, a)
	if err != nil {
		t.Fatal(err)
	}
	return statemachine.LeaseArgs[int]{Key: grant.Key, Token: grant.Token, User: grant.User}
}

func wantReturns(t *testing.T, s *smtest.Service, want string) {
	t.Helper()
	if got, err := listReturns.Call(t.Context(), s, struct{}{}); got != want || err != nil {
		t.Errorf("the handler has run for %q, %v; want %q", got, err, want)
	}
}

func TestLeaseExpiresOneDurationAfterItsRenewalOrAnOutage(t *testing.T) {
	s := newGarageService(t)
	lease := mustRent(t, s, rentArgs{Driver: "ann"})
	s.Advance(rentalTime - time.Second)
	if _, err := carLease.Renew.Call(t.Context(), s, lease); err != nil {
		t.Fatal(err)
	}
	s.Advance(rentalTime - time.Second)
	wantReturns(t, s, "")
	s.Advance(time.Second)
	wantReturns(t, s, "ann")

	mustRent(t, s, rentArgs{Driver: "bob"})
	s.Outage(time.Hour)
	s.Advance(rentalTime - time.Second)
	if _, err := rentCar.Call(t.Context(), s, rentArgs{}); !errors.Is(err, statemachine.ErrHeld) {
		t.Errorf("during the grace period: got %v, want ErrHeld", err)
	}
	s.Advance(time.Second)
	wantReturns(t, s, "ann bob")
}

func TestOnlyTheHolderRenewsAndReleases(t *testing.T) {
	s := newGarageService(t)
	lease := mustRent(t, s, rentArgs{Car: 1, Driver: "ann", User: "a"})
	for _, command := range []*statemachine.Command[*garage, statemachine.LeaseArgs[int], struct{}]{carLease.Renew, carLease.Release} {
		if !command.Declaration().Frees {
			t.Errorf("%s lacks Frees", command.Declaration().Name)
		}
		for _, wrong := range []statemachine.LeaseArgs[int]{
			{Key: 1, Token: lease.Token, User: "b"},
			{Key: 1, Token: lease.Token},
			{Key: 1, Token: lease.Token - 1, User: "a"},
			{Key: 2},
		} {
			if _, err := command.Call(t.Context(), s, wrong); !errors.Is(err, statemachine.ErrNotHeld) {
				t.Errorf("%s %+v: got %v, want ErrNotHeld", command.Declaration().Name, wrong, err)
			}
		}
	}

	if _, err := carLease.Release.Call(t.Context(), s, lease); err != nil {
		t.Fatal(err)
	}
	s.Advance(time.Hour)
	wantReturns(t, s, "ann")
}

func TestTokensRiseWhileTimeStandsStill(t *testing.T) {
	s := newGarageService(t)
	previous := uint64(s.Now().UnixMicro() - 1)
	for range 3 {
		lease := mustRent(t, s, rentArgs{})
		if lease.Token <= previous || lease.Token >= 1<<53 {
			t.Fatalf("got the token %d after %d, want a larger one below 2^53", lease.Token, previous)
		}
		if _, err := carLease.Release.Call(t.Context(), s, lease); err != nil {
			t.Fatal(err)
		}
		previous = lease.Token
	}
}

func TestFailedWriteLeavesLeasesUnchanged(t *testing.T) {
	s := newGarageService(t)
	mustRent(t, s, rentArgs{Car: 1, Driver: "ann"})
	s.Advance(time.Second)
	for car := range 2 {
		if _, err := rentCar.Call(t.Context(), s, rentArgs{Car: car, Driver: "bob", Fails: true}); err == nil {
			t.Fatal("the write has succeeded")
		}
	}

	s.Advance(rentalTime - time.Second)
	wantReturns(t, s, "ann")
	s.Advance(time.Hour)
	wantReturns(t, s, "ann")
}

func TestLeasesStartAtAVersion(t *testing.T) {
	s := smtest.NewService(t, newGarage, rentCar, statemachine.Lease("car", garageCars, rentalTime, nil).Since(2))
	if _, err := rentCar.Call(t.Context(), s, rentArgs{}); !errors.Is(err, statemachine.ErrInactive) {
		t.Errorf("in version 1: got %v, want ErrInactive", err)
	}
	s.Activate(2)
	mustRent(t, s, rentArgs{})
}

func TestLeasesStayInTheShardOfTheirKey(t *testing.T) {
	m := newRuleMachine[garage](t, carLease)
	g, meta := stateIn[garage](m), statemachine.Meta{Time: time.Unix(1, 0)}
	for _, car := range []int{-1, 7} {
		if _, err := g.Cars.Grant(meta, car, "ann", ""); err != nil {
			t.Fatal(err)
		}
	}

	owns := func(key string) bool { return key == "-1" }
	if err := shard.Retain(m, owns); err != nil {
		t.Fatal(err)
	}
	timers, _ := m.(typed.Machine).TimerStatus()
	if got := maps.Collect(g.Cars.All()); !maps.Equal(got, map[int]string{-1: "ann"}) || timers != 1 {
		t.Errorf("a split has left %v and %d timers, want only the key -1", got, timers)
	}

	m.(typed.Machine).CheckTopics(owns, nil)
	if _, err := g.Cars.Grant(meta, 7, "bob", ""); !errors.Is(err, statemachine.NewError("CROSSSLOT", "")) {
		t.Errorf("a key of another shard: got %v, want CROSSSLOT", err)
	}
}

func TestInvalidLeasesPreventStartup(t *testing.T) {
	for want, declared := range map[string][]statemachine.On[*garage]{
		"garage.Cars has no handler: declare one with statemachine.Lease": {rentCar},
		"leases car: invalid duration 2s: want at least 3s":               {statemachine.Lease("car", garageCars, 2*time.Second, nil)},
		"leases car: declared with a nil function":                        {statemachine.Lease[*garage, int, string]("car", nil, rentalTime, nil)},
		"car.renew is declared twice":                                     {carLease, statemachine.Write("car.renew", (*garage).rent)},
	} {
		if _, err := statemachine.NewMachine(newGarage, declared...); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

// unreliableService passes the nth write, counted from 1, to intercept after it has been applied.
type unreliableService struct {
	*smtest.Service
	intercept func(n int) error
	writes    int
}

func (s *unreliableService) Call(ctx context.Context, request statemachine.Request) ([]byte, error) {
	response, err := s.Service.Call(ctx, request)
	s.writes++
	return response, errors.Join(err, s.intercept(s.writes))
}

func TestHoldEndsTwoThirdsAfterTheLastConfirmedSending(t *testing.T) {
	const window, interval = rentalTime * 2 / 3, rentalTime / 5
	for name, test := range map[string]struct {
		// delays holds those of the responses to the grant and the renewals. Later ones are lost.
		delays []time.Duration
		want   time.Duration
	}{
		"grant":              {[]time.Duration{time.Second}, window},
		"slow renewal":       {[]time.Duration{0, 4 * time.Second}, interval + window},
		"very slow response": {[]time.Duration{0, time.Minute}, window},
		"very slow grant":    {[]time.Duration{time.Minute, time.Second}, time.Minute + window},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := &unreliableService{Service: newGarageService(t), intercept: func(n int) error {
					if n > len(test.delays) {
						return errcode.ErrClientUnknown
					}
					time.Sleep(test.delays[n-1])
					return nil
				}}
				start := time.Now()
				held, _, release, err := carLease.Hold(t.Context(), s, rentCar, rentArgs{})
				if err != nil {
					t.Fatal(err)
				}
				defer release()

				<-held.Done()
				if got := time.Since(start); got != test.want || !errors.Is(context.Cause(held), statemachine.ErrNotHeld) {
					t.Errorf("ended after %v with %v, want %v and ErrNotHeld", got, context.Cause(held), test.want)
				}
			})
		})
	}
}

func TestHoldWaitsRenewsAndReleases(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newGarageService(t)
		mustRent(t, s, rentArgs{Driver: "ann"})
		if _, _, _, err := carLease.Hold(t.Context(), s, tryCar, rentArgs{}); !errors.Is(err, statemachine.ErrHeld) {
			t.Errorf("a write without Waits: got %v, want ErrHeld", err)
		}

		time.AfterFunc(time.Hour, func() { s.Advance(rentalTime) })
		held, _, release, err := carLease.Hold(t.Context(), s, rentCar, rentArgs{Driver: "bob", User: "b"})
		if err != nil {
			t.Fatal(err)
		}
		for range 100 {
			time.Sleep(time.Second)
			s.Advance(time.Second)
		}
		if held.Err() != nil {
			t.Errorf("the lease has ended: %v", context.Cause(held))
		}
		wantReturns(t, s, "ann")

		if err := release(); err != nil || held.Err() == nil {
			t.Errorf("release() = %v, and held.Err() = %v; want nil and an error", err, held.Err())
		}
		wantReturns(t, s, "ann bob")
	})
}

func TestHoldDoesNotReturnALeaseThatHasEnded(t *testing.T) {
	for name, failure := range map[string]error{"late response": nil, "lost response": errcode.ErrClientUnknown} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := &unreliableService{Service: newGarageService(t)}
				s.intercept = func(n int) error {
					if n > 1 {
						return nil
					}
					time.Sleep(rentalTime)
					s.Advance(rentalTime)
					return failure
				}
				_, _, release, err := carLease.Hold(t.Context(), s, rentCar, rentArgs{Driver: "ann"})
				if err == nil {
					err = release()
				}
				if err != nil {
					t.Fatal(err)
				}
				wantReturns(t, s.Service, "ann ann")
			})
		})
	}
}

func TestHoldReleasesAGrantThatArrivesAfterCancellation(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	s := &unreliableService{Service: newGarageService(t), intercept: func(int) error {
		cancel()
		return nil
	}}
	if _, _, _, err := carLease.Hold(ctx, s, rentCar, rentArgs{Driver: "ann"}); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v, want context.Canceled", err)
	}
	wantReturns(t, s.Service, "ann")
}
