package server_test

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/internal/test/proctest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// These tests cover large states and slow Hash methods. They run in virtual time.

// booking returns a service whose command "book" calls write.
func booking[S any](write func(s *S, seat string), more ...statemachine.On[*S]) func() server.Service {
	book := statemachine.Write("book", func(s *S, _ statemachine.Meta, seat string) (string, error) {
		write(s, seat)
		return "", nil
	})
	return func() server.Service {
		return server.Typed(func() *S { return new(S) }, append([]statemachine.On[*S]{book}, more...)...)
	}
}

// newDistantCluster returns a cluster in which an exchange of checksums takes longer than the time between the writes of keepBooking.
// Its members therefore rarely have a common current state.
func newDistantCluster(t *testing.T, services ...func() server.Service) *mixedCluster {
	nettest.Network(t).PeerLatency = 50 * time.Millisecond
	return newMixedCluster(t, services...)
}

// keepBooking writes through the first member until stop is called.
func (c *mixedCluster) keepBooking() (stop func()) {
	ctx, cancel := context.WithCancel(c.Context())
	first, book := c.servers[0], divergenceBug{}.book()
	var writers sync.WaitGroup
	for range 4 {
		writers.Go(func() {
			for ctx.Err() == nil {
				_, _ = book.Call(ctx, first, "again") // may fail while a member restarts or hashes
				time.Sleep(10 * time.Millisecond)
			}
		})
		time.Sleep(25 * time.Millisecond)
	}
	return func() {
		cancel()
		writers.Wait()
	}
}

// awaitDiverged is like expectDiverged, but first waits up to limit for the reports.
func (c *mixedCluster) awaitDiverged(limit time.Duration, parts ...string) {
	c.Helper()
	reports := func() (count int) {
		for _, s := range c.servers {
			count += len(s.Node().Group(1).Divergences())
		}
		return count
	}
	start := time.Now()
	for reports() < 4 && time.Since(start) < limit {
		time.Sleep(time.Second)
	}
	c.Logf("%d reports after %v", reports(), time.Since(start))
	c.expectDiverged(parts...)
}

// largeServices returns a correct service, and one that gets 1 % of the rows wrong. The command with the seat "1" adds the rows.
func largeServices[T any](set func(rows *T, i, elem int)) [2]func() server.Service {
	const count = 100_000
	type state struct {
		Writes int
		Rows   T
	}
	service := func(offset int) func() server.Service {
		return booking(func(s *state, seat string) {
			s.Writes++
			for i, wrong := 0, 0; seat == "1" && i < count; i++ {
				elem := i
				if i == wrong*count/1024 && wrong < count/100 { // the fixed sample has the row before this one
					elem, wrong = elem+offset, wrong+1
				}
				set(&s.Rows, i, elem)
			}
		})
	}
	return [2]func() server.Service{service(0), service(1)}
}

func setInGoMap(rows *map[int]int, i, elem int) {
	if *rows == nil {
		*rows = map[int]int{}
	}
	(*rows)[i] = elem
}

func TestWrongRowsOfALargeStateAreReported(t *testing.T) {
	fulltest.Only(t)
	t.Parallel()
	for name, services := range map[string][2]func() server.Service{
		"Go map": largeServices(setInGoMap),
		"slice":  largeServices(func(rows *[]int, _, elem int) { *rows = append(*rows, elem) }),
		"Map":    largeServices((*statemachine.Map[int, int]).Set),
		"Map of Go maps": largeServices(func(rows *statemachine.Map[int, map[int]int], i, elem int) {
			inner := rows.At(i / 1000)
			setInGoMap(&inner, i, elem)
			rows.Set(i/1000, inner)
		}),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			nettest.Virtual(t, func(t *testing.T) {
				c := newDistantCluster(t, services[0], services[0], services[1])
				c.book(1, 1, 0)
				defer c.keepBooking()()
				c.awaitDiverged(2*time.Minute, "the state (rows) at index")
			})
		})
	}
}

// sentBytes returns the bytes that all members have sent to each other.
func (c *mixedCluster) sentBytes() (sent uint64) {
	for _, s := range c.servers {
		for _, p := range s.Node().Peers() {
			sent += p.SentBytes
		}
	}
	return sent
}

func TestRowChecksumsShareOneBudget(t *testing.T) {
	fulltest.Only(t)
	t.Parallel()
	checkRowChecksumBudget(t, 1, manySeats)
}

func TestRowChecksumsOf200GroupsShareOneBudget(t *testing.T) {
	proctest.Long(t)
	t.Parallel()
	type laterState struct{ Seats, Notes []int8 }
	later := booking(func(s *laterState, _ string) {
		if s.Seats == nil {
			s.Seats = make([]int8, 50_000)
		}
		s.Seats[0]++
	})

	for name, third := range map[string]func() server.Service{"200 groups": manySeats, "200 groups in a rollout": later} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			checkRowChecksumBudget(t, 200, third)
		})
	}
}

// manySeats returns a service whose state is large enough for row checksums.
func manySeats() server.Service {
	type state struct{ Seats []int8 }
	return booking(func(s *state, _ string) {
		if s.Seats == nil {
			s.Seats = make([]int8, 50_000)
		}
		s.Seats[0]++
	})()
}

// checkRowChecksumBudget runs manySeats on two members, and third on the other. Row checksums may add 33 kB per second to the 7 kB of
// one busy group, however many groups need them. They end in an idle cluster.
func checkRowChecksumBudget(t *testing.T, groups uint64, third func() server.Service) {
	nettest.Virtual(t, func(t *testing.T) {
		c := newMixedCluster(t, manySeats, manySeats, third)
		for id := uint64(2); id <= groups; id++ {
			if err := c.servers[0].CreateGroup(t.Context(), id); err != nil {
				t.Fatal(err)
			}
			if _, err := (divergenceBug{}).book().Call(t.Context(), c.servers[0].Group(id), "1"); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(30 * time.Second) // all groups exchange their other checksums

		const seconds = 120
		before := c.sentBytes()
		c.book(1, seconds, time.Second)
		rate := (c.sentBytes() - before) / seconds
		if t.Logf("%d bytes per second", rate); rate < 15_000 || rate > 40_000 {
			t.Errorf("the members send %d bytes per second, want 15,000 to 40,000", rate)
		}
		c.expectDiverged()

		if groups == 1 {
			time.Sleep(30 * time.Second)
			before = c.sentBytes()
			time.Sleep(seconds * time.Second)
			if rate := (c.sentBytes() - before) / seconds; rate > 5000 {
				t.Errorf("the idle members send %d bytes per second", rate)
			}
		}
	})
}

func TestLargeStatesOnDiskAreCompared(t *testing.T) {
	fulltest.Only(t)
	t.Parallel()
	type state struct{ Rows statemachine.Map[int, int] }
	service := func(offset int) func() server.Service {
		return booking(func(s *state, seat string) {
			for i := 0; seat == "1" && i < 4096; i++ {
				s.Rows.Set(i, i)
			}
			for i := 0; seat == "2" && i < 4096; i += 64 {
				s.Rows.Set(i+3, offset) // the fixed sample has none of these
			}
		})
	}
	nettest.Virtual(t, func(t *testing.T) {
		c := newConfiguredCluster(t, func(cfg *config.Config) {
			if cfg.Node.ID != 2 {
				cfg.State.Storage = "disk"
			}
		}, service(0), service(0), service(1))
		c.book(1, 1, 20*time.Second)
		c.expectDiverged()
		c.book(2, 2, 0)
		c.awaitDiverged(time.Minute, "the state (rows) at index")
	})
}

// A Hash that takes longer than an exchange may is compared under writes, and blocks commands for about 2 % of the time.
func TestVerySlowHashIsComparedUnderWrites(t *testing.T) {
	fulltest.Only(t)
	t.Parallel()
	for _, pause := range []time.Duration{300 * time.Millisecond, 7 * time.Second} {
		nettest.Virtual(t, func(t *testing.T) {
			var calls atomic.Int64
			slow := func() { calls.Add(1); time.Sleep(2 * time.Second) }
			c := newMixedCluster(t, hashedService(1, slow), hashedService(1, slow), hashedService(2, slow))
			for start := time.Now(); time.Since(start) < 10*time.Minute; {
				c.book(1, 1, pause)
			}
			c.expectDiverged("the state at index")
			if calls.Load() > 3*9 {
				t.Errorf("got %d Hash calls on three nodes in ten minutes, want at most 27", calls.Load())
			}
		})
	}
}
