package server_test

import (
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// These tests cover divergence detection during a rollout. They run in virtual time.

// parcelStatus is an enum that is stored by name. The second release inserts a constant, which renumbers "sent" only in memory.
type (
	parcelStatus[N statusNames] int
	statusNames                 interface{ names() []string }
	firstNames                  struct{}
	secondNames                 struct{}
)

func (firstNames) names() []string  { return []string{"new", "sent"} }
func (secondNames) names() []string { return []string{"new", "packed", "sent"} }

func (s parcelStatus[N]) MarshalText() ([]byte, error) { return []byte((*new(N)).names()[s]), nil }

func (s *parcelStatus[N]) UnmarshalText(text []byte) error {
	*s = parcelStatus[N](slices.Index((*new(N)).names(), string(text)))
	return nil
}

func sentStatus[N statusNames]() parcelStatus[N] {
	return parcelStatus[N](slices.Index((*new(N)).names(), "sent"))
}

type parcel[N statusNames] struct {
	Status parcelStatus[N]
	Cents  int
}

// parcelService has a Go map with count parcels.
func parcelService[N statusNames](count, cents int) func() server.Service {
	return booking(func(s *struct{ Parcels map[int]parcel[N] }, _ string) {
		s.Parcels = map[int]parcel[N]{}
		for id := range count {
			s.Parcels[id] = parcel[N]{sentStatus[N](), cents}
		}
	})
}

// httpCode has one text for all values without a name. Snapshots restore such numbers exactly.
type httpCode int

func (c httpCode) MarshalText() ([]byte, error) {
	if c == 200 {
		return []byte("ok"), nil
	}
	return []byte("other"), nil
}

func (c *httpCode) UnmarshalText(text []byte) error {
	*c = map[string]httpCode{"ok": 200}[string(text)]
	return nil
}

// correctRollout is a deploy that no member may report. Without snapshots, each member replays its whole log.
type correctRollout struct {
	before, after  func() server.Service
	takesSnapshots bool
}

func correctRollouts() map[string]correctRollout {
	type (
		statuses struct {
			Parcels statemachine.Map[string, parcelStatus[firstNames]]
		}
		moreStatuses struct {
			Parcels statemachine.Map[string, parcelStatus[secondNames]]
			Packers []string
		}
		sales     struct{ Sold, Cents int }
		moreSales struct{ Sold, Returned, Cents int }
		visit     struct{ From netip.Addr }
		longVisit struct {
			From netip.Addr
			Note string
		}
		visits[V any] struct{ Rows statemachine.Map[string, V] }
		codes         struct {
			Last   netip.Addr // makes the digest partial, as a large state would
			Counts map[httpCode]int
		}
	)
	countCodes := booking(func(s *codes, _ string) {
		if s.Counts == nil {
			s.Counts = map[httpCode]int{}
			for code := range httpCode(100) {
				s.Counts[200+code] = int(code)
			}
		}
		s.Counts[200]++
	})
	from := netip.IPv6Loopback()

	return map[string]correctRollout{
		"enum constant":                   {parcelService[firstNames](3, 1), parcelService[secondNames](3, 1), true},
		"enum constant in a large Go map": {parcelService[firstNames](20_000, 1), parcelService[secondNames](20_000, 1), true},
		"enum constant and field": {
			booking(func(s *statuses, id string) { s.Parcels.Set(id, sentStatus[firstNames]()) }),
			booking(func(s *moreStatuses, id string) { s.Parcels.Set(id, sentStatus[secondNames]()) }), true},
		"field inserted before the first snapshot": {
			booking(func(s *sales, _ string) { s.Sold, s.Cents = s.Sold+1, s.Cents+50 }),
			booking(func(s *moreSales, _ string) { s.Sold, s.Cents = s.Sold+1, s.Cents+50 }), false},
		"field appended to rows": {
			booking(func(s *visits[visit], id string) { s.Rows.Set(id, visit{From: from}) }),
			booking(func(s *visits[longVisit], id string) { s.Rows.Set(id, longVisit{From: from}) }), true},
		"keys with the same text": {countCodes, countCodes, true},
	}
}

func TestCorrectRolloutsAreNotReported(t *testing.T) {
	fulltest.Only(t)
	t.Parallel()
	for name, rollout := range correctRollouts() {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			nettest.Virtual(t, func(t *testing.T) {
				c := newMixedCluster(t, rollout.before)
				c.book(1, 3, 4*time.Second)
				c.expectDiverged()
				for i, s := range c.servers {
					if rollout.takesSnapshots {
						if _, err := s.Node().Group(1).Snapshot(t.Context()); err != nil {
							t.Fatal(err)
						}
					}
					c.restart(i, rollout.after)
					c.book(4+i, 4+i, 12*time.Second)
					c.expectDiverged()
				}
			})
		})
	}
}

type billingState struct {
	Bills statemachine.Map[int, int]
	Total int
}

// addBills adds 1,100 bills for the seat "1", and otherwise one.
func addBills(all *statemachine.Map[int, int], seat string, cents int) {
	for all.Set(all.Len(), cents); seat == "1" && all.Len() < 1100; {
		all.Set(all.Len(), cents)
	}
}

// awaitFirstComparison waits as connect status --wait does, and returns how long that has taken.
func (c *mixedCluster) awaitFirstComparison(i int) time.Duration {
	start := time.Now()
	for statusOf(c.T, c.configs[i]).Comparing {
		time.Sleep(10 * time.Millisecond)
	}
	return time.Since(start)
}

// A release changes a price without a service version, and also something that changes the program's checksum.
func TestRolloutWithChangedWriteStopsAtFirstMember(t *testing.T) {
	fulltest.Only(t)
	t.Parallel()
	type withTimer struct {
		Bills statemachine.Map[int, int]
		Total int
		Due   statemachine.Timers[string]
	}
	priced := func(cents int, more ...statemachine.On[*billingState]) func() server.Service {
		return booking(func(s *billingState, seat string) { addBills(&s.Bills, seat, cents) }, more...)
	}
	field := booking(func(s *laterBillingState, seat string) { addBills(&s.Bills, seat, 5) })
	timer := booking(func(s *withTimer, seat string) { addBills(&s.Bills, seat, 5) },
		statemachine.Timer("due", func(s *withTimer) *statemachine.Timers[string] { return &s.Due },
			func(*withTimer, statemachine.Meta, string) {}))
	command := priced(5, statemachine.Read("total", func(s *billingState, _ struct{}) (int, error) { return s.Total, nil }))

	for name, test := range map[string]struct {
		before, after func() server.Service
		storage       string
		isBusy        bool
	}{
		"field":               {priced(3), field, "memory", false},
		"field, under writes": {priced(3), field, "memory", true},
		"timer, on disk":      {priced(3), timer, "disk", true},
		"command":             {priced(3), command, "memory", false},
		"enum constant":       {parcelService[firstNames](3, 3), parcelService[secondNames](3, 5), "memory", false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			nettest.Virtual(t, func(t *testing.T) {
				nettest.Network(t).PeerLatency = 50 * time.Millisecond
				c := newConfiguredCluster(t, func(cfg *config.Config) { cfg.State.Storage = test.storage }, test.before)
				c.book(1, 1, time.Second)
				limit := 4 * time.Second
				if test.isBusy {
					defer c.keepBooking()()
					limit = 20 * time.Second
				}

				c.restart(2, test.after)
				waited := c.awaitFirstComparison(2)
				if len(c.servers[2].Node().Group(1).Divergences()) == 0 || waited >= limit {
					t.Errorf("after a wait of %v, the status is %+v", waited, c.servers[2].Node().Group(1).Status())
				}
				c.awaitDiverged(30*time.Second, "the state (")
			})
		})
	}
}

// laterBillingState is billingState in a release that appends a field.
type laterBillingState struct {
	Bills statemachine.Map[int, int]
	Total int
	Notes []string
}

// billingReleases returns a service that charges 3 cents, and a release with another state type that charges cents for the seat "2".
func billingReleases(cents int) (before, after func() server.Service) {
	before = booking(func(s *billingState, seat string) {
		addBills(&s.Bills, seat, 3)
		s.Total += 3
	})
	after = booking(func(s *laterBillingState, seat string) {
		addBills(&s.Bills, seat, 3)
		if s.Total += 3; seat == "2" {
			s.Total += cents - 3
		}
	})
	return before, after
}

// Only a write after the restart shows the change, as when a state on disk needs no replay.
func TestRolloutAwaitsNewWrites(t *testing.T) {
	fulltest.Only(t)
	t.Parallel()
	before, withField := billingReleases(5)
	for name, test := range map[string]struct{ before, after func() server.Service }{
		"rows":           {before, withField},
		"state checksum": {chargingSecondSeat[firstNames](3), chargingSecondSeat[secondNames](5)},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			nettest.Virtual(t, func(t *testing.T) {
				c := newMixedCluster(t, test.before)
				c.book(1, 1, time.Second)
				c.restart(2, test.after)
				time.Sleep(2 * time.Second)
				c.expectDiverged()

				c.book(2, 2, 0)
				waited := c.awaitFirstComparison(2)
				if len(c.servers[2].Node().Group(1).Divergences()) == 0 || waited > 10*time.Second {
					t.Errorf("after a wait of %v, the status is %+v", waited, c.servers[2].Node().Group(1).Status())
				}
			})
		})
	}
}

// namedTotal has the same form for each N, but another name, so that members take it for the same program in another binary.
type namedTotal[N any] struct{ Total int }

// chargingSecondSeat returns a service that charges cents for the seat "2", and nothing for others.
func chargingSecondSeat[N any](cents int) func() server.Service {
	return booking(func(s *namedTotal[N], seat string) {
		if seat == "2" {
			s.Total += cents
		}
	})
}

// The wait covers all groups, and ends before its limit of 20 seconds.
func TestRolloutComparesAllGroups(t *testing.T) {
	fulltest.Only(t)
	t.Parallel()
	for name, test := range map[string]struct {
		groups uint64
		cents  int
		isBusy bool
	}{
		"changed write":         {24, 5, false},
		"correct":               {24, 3, false},
		"correct, under writes": {6, 3, true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			nettest.Virtual(t, func(t *testing.T) {
				before, after := billingReleases(test.cents)
				c := newMixedCluster(t, before)
				bookInAll := func(seat string) {
					for id := range test.groups {
						if _, err := (divergenceBug{}).book().Call(t.Context(), c.servers[0].Group(id+1), seat); err != nil {
							t.Fatal(err)
						}
					}
				}
				for id := uint64(2); id <= test.groups; id++ {
					if err := c.servers[0].CreateGroup(t.Context(), id); err != nil {
						t.Fatal(err)
					}
				}
				bookInAll("1")
				bookInAll("2")

				c.restart(2, after)
				start := time.Now()
				for time.Sleep(time.Second); statusOf(t, c.configs[2]).Comparing; time.Sleep(time.Second) {
					if test.isBusy {
						bookInAll("3")
					}
				}
				if waited := time.Since(start); waited > 18*time.Second {
					t.Errorf("the wait has taken %v", waited)
				}
				for id := range test.groups {
					if reports := c.servers[2].Node().Group(id + 1).Divergences(); (len(reports) > 0) != (test.cents != 3) {
						t.Errorf("group %d has the reports %v", id+1, reports)
					}
				}
			})
		})
	}
}

// A restart with the same binary needs no common state, which would take up to a window under writes.
func TestRestartIsComparedAtOnce(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		c := newDistantCluster(t, divergenceBug{}.service)
		if statusOf(t, c.configs[2]).Comparing {
			t.Error("a member of a new cluster awaits a comparison")
		}
		c.book(1, 1, time.Second)
		defer c.keepBooking()()
		c.restart(2, divergenceBug{}.service)
		if waited := c.awaitFirstComparison(2); waited > time.Second {
			t.Errorf("the first comparison has taken %v", waited)
		}
	})
}
