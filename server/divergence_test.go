package server_test

import (
	"context"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// These tests run in virtual time. Each sleep is the time within which a divergence must be detected.

type bookings struct {
	Sold    int
	Holders statemachine.Map[string, string]
	Waiting []string
}

// divergenceBug selects whether a node's response or state diverges when it books seat "13".
type divergenceBug struct{ response, state bool }

func (f divergenceBug) book() *statemachine.Command[*bookings, string, string] {
	return statemachine.Write("book", func(s *bookings, _ statemachine.Meta, seat string) (string, error) {
		s.Sold, s.Waiting = s.Sold+1, []string{}
		s.Holders.Set(seat, "ann")
		if seat == "13" && f.state {
			s.Holders.Set(seat, "bob")
		}
		if seat == "13" && f.response {
			return "bob", nil
		}
		return "ann", nil
	})
}

func (f divergenceBug) service() server.Service {
	return server.Typed(func() *bookings { return new(bookings) }, f.book())
}

// mixedCluster is a cluster whose nodes may run different services.
type mixedCluster struct {
	*testing.T
	servers []*server.Server
	configs []*config.Config
}

func newMixedCluster(t *testing.T, services ...func() server.Service) *mixedCluster {
	return newConfiguredCluster(t, func(*config.Config) {}, services...)
}

func newConfiguredCluster(t *testing.T, configure func(*config.Config), services ...func() server.Service) *mixedCluster {
	c := &mixedCluster{T: t, configs: threeConfigs(t)}
	for i, cfg := range c.configs {
		cfg.Raft.ReplaceAfter = 2 * time.Second
		configure(cfg)
		c.servers = append(c.servers, c.serve(i, services[min(i, len(services)-1)]))
	}
	for _, s := range c.servers {
		awaitReady(t, s)
	}
	return c
}

func (c *mixedCluster) serve(i int, service func() server.Service) *server.Server {
	var options server.Options
	if n := nettest.Network(c.T); n != nil && n.PeerLatency > 0 {
		options.Dialer = n.Host(c.configs[i].Node.ID, c.configs[i].Self().Peer)
	}
	return serveWith(c.T, c.configs[i], service(), options)
}

// restart waits until the member is ready or outvoted.
func (c *mixedCluster) restart(i int, service func() server.Service) {
	closeServer(c.T, c.servers[i])
	c.servers[i] = c.serve(i, service)

	ctx, cancel := context.WithCancel(c.Context())
	cancel() // so that WaitReady checks once
	g := private.Of(c.servers[i].Node().Group(1))
	for deadline := time.Now().Add(waitMax); time.Now().Before(deadline); time.Sleep(10 * time.Millisecond) {
		if c.servers[i].WaitReady(ctx) == nil || g.OutvotedError() != nil {
			return
		}
	}
	c.Fatalf("member %d is not ready: %v", i+1, g.ReplicaReady())
}

func (c *mixedCluster) book(from, to int, pause time.Duration) {
	for seat := from; seat <= to; seat++ {
		if _, err := (divergenceBug{}).book().Call(c.Context(), c.servers[0], fmt.Sprint(seat)); err != nil && err.Error() != "taken" {
			c.Fatal(err)
		}
		time.Sleep(pause)
	}
}

// expectDiverged checks that node 3 and the others report each other as diverged, with a description that contains all parts. Without
// parts, it checks that no node reports a divergence.
func (c *mixedCluster) expectDiverged(parts ...string) {
	c.Helper()
	for i, s := range c.servers {
		var members []uint64
		for _, d := range s.Node().Group(1).Divergences() {
			members = append(members, d.Member)
			for _, part := range parts {
				if !strings.Contains(d.What, part) || d.Found.IsZero() || d.Index == 0 {
					c.Errorf("node %d: %+v, want %q", i+1, d, part)
				}
			}
		}
		want := "[]"
		if len(parts) > 0 {
			want = []string{"[3]", "[3]", "[1 2]"}[i]
		}
		if fmt.Sprint(members) != want {
			c.Errorf("node %d: diverged members = %v, want %s: %s", i+1, members, want, s.Node().Group(1).Status().Differs)
		}
	}
}

func TestDivergenceIsDetected(t *testing.T) {
	fulltest.Only(t)
	t.Parallel()
	for want, f := range map[string]divergenceBug{`the response to "book" at index`: {response: true}, "the state (holders) at index": {state: true}} {
		for name, pause := range map[string]time.Duration{"idle": 0, "under load": 700 * time.Millisecond} {
			t.Run(name+"/"+want, func(t *testing.T) {
				t.Parallel()
				nettest.Virtual(t, func(t *testing.T) {
					c := newMixedCluster(t, divergenceBug{}.service, divergenceBug{}.service, f.service)
					events := c.servers[0].Node().Subscribe(1000)
					defer events.Close()
					c.book(1, 40, pause)
					if pause == 0 {
						time.Sleep(10 * time.Second)
					}
					c.expectDiverged(want)
					reported := 0
					for len(events.C) > 0 {
						if e := <-events.C; e.Kind == node.ReplicasDiverged && e.Peer == 3 && strings.Contains(e.Detail, want) {
							reported++
						}
					}
					if reported != 1 {
						t.Errorf("%d events, want 1", reported)
					}
				})
			})
		}
	}
}

func TestStatesOnDiskAreCompared(t *testing.T) {
	fulltest.Only(t)
	t.Parallel()
	for _, storages := range [][]string{{"disk", "memory", "disk"}, {"disk", "disk", "memory"}} {
		nettest.Virtual(t, func(t *testing.T) {
			c := &mixedCluster{T: t, configs: threeConfigs(t)}
			for i, cfg := range c.configs {
				cfg.State.Storage = storages[i]
				c.servers = append(c.servers, serve(t, cfg, divergenceBug{state: i == 2}.service))
			}
			awaitReady(t, c.servers[0])
			c.book(1, 12, time.Second)
			time.Sleep(10 * time.Second)
			c.expectDiverged()
			c.book(13, 40, time.Second)
			c.expectDiverged("the state (holders)")
			c.restart(0, divergenceBug{}.service)
			time.Sleep(10 * time.Second)
			c.expectDiverged("the state (holders)")
		})
	}
}

// A replay that produces a different state is detected immediately. The alarm clears when the member is replaced.
func TestDivergentReplayIsDetected(t *testing.T) {
	fulltest.Only(t)
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		c := newMixedCluster(t, divergenceBug{}.service)
		c.book(10, 15, 0)
		time.Sleep(time.Minute)
		c.expectDiverged()
		c.restart(2, divergenceBug{response: true, state: true}.service)
		time.Sleep(100 * time.Millisecond)
		c.expectDiverged(`the response to "book" at index`, "the state (holders)")

		closeServer(t, c.servers[2])
		if err := os.RemoveAll(c.configs[2].Node.Data); err != nil {
			t.Fatal(err)
		}
		c.servers[2] = serve(t, c.configs[2], divergenceBug{}.service)
		awaitReady(t, c.servers[2])
		c.expectDiverged()
		time.Sleep(20 * time.Second)
		c.expectDiverged()
	})
}

// A member that has loaded a snapshot is compared like any other, without a further write.
func TestRestoredMemberIsCompared(t *testing.T) {
	t.Parallel()
	for _, f := range []divergenceBug{{}, {state: true}} {
		nettest.Virtual(t, func(t *testing.T) {
			c := newMixedCluster(t, divergenceBug{}.service, divergenceBug{}.service, f.service)
			c.book(10, 15, 0)
			time.Sleep(time.Second)
			if _, err := c.servers[2].Node().Group(1).Snapshot(t.Context()); err != nil {
				t.Fatal(err)
			}
			c.restart(2, divergenceBug{}.service)
			time.Sleep(10 * time.Second)
			if f.state {
				c.expectDiverged("the state (holders)")
			} else {
				c.expectDiverged()
			}
		})
	}
}

// Upgrades that leave the states equal raise no alarm, even if replay produces different responses than the old version.
func TestUpgradesRaiseNoAlarm(t *testing.T) {
	fulltest.Only(t)
	t.Parallel()
	type more struct {
		Sold    int
		Holders map[string]string
		Waiting []string
		Limit   int
	}
	taken := func(code string) func() server.Service {
		return func() server.Service {
			return server.Typed(newAccount, statemachine.Write("book", func(_ *account, _ statemachine.Meta, seat string) (string, error) {
				if seat == "13" {
					return "", statemachine.NewError(code, "taken")
				}
				return "", nil
			}))
		}
	}
	for name, services := range map[string][2]func() server.Service{
		"corrected response": {divergenceBug{response: true}.service, divergenceBug{}.service},
		"corrected error":    {taken("OOPS"), taken("TAKEN")},
		"added state field": {divergenceBug{}.service, func() server.Service {
			return server.Typed(func() *more { return &more{Holders: map[string]string{}, Limit: 7} },
				statemachine.Write("book", func(s *more, _ statemachine.Meta, seat string) (string, error) {
					s.Sold, s.Holders[seat] = s.Sold+1, "ann"
					return "ann", nil
				}))
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			nettest.Virtual(t, func(t *testing.T) {
				c := newMixedCluster(t, services[0])
				c.book(12, 14, 0)
				for i := range c.servers {
					c.restart(i, services[1])
					c.book(20, 22, 4*time.Second)
					c.expectDiverged()
				}
			})
		})
	}
}

// gobbed is a state with custom gob snapshots, which have a nondeterministic map order and omit Applied.
type gobbed struct {
	Seats   map[string][]string
	Applied int
}

func (g *gobbed) Snapshot(w io.Writer) error { return gob.NewEncoder(w).Encode(g.Seats) }
func (g *gobbed) Restore(r io.Reader) error  { return gob.NewDecoder(r).Decode(&g.Seats) }

func TestCustomSnapshotsAreNotCompared(t *testing.T) {
	t.Parallel()
	book := statemachine.Write("book", func(g *gobbed, _ statemachine.Meta, seat string) ([]string, error) {
		before := g.Seats[seat] // empty, or nil after a restore
		g.Applied, g.Seats[seat] = g.Applied+1, []string{}
		return before, errors.New("taken")
	})
	service := func() server.Service {
		return server.Typed(func() *gobbed { return &gobbed{Seats: map[string][]string{}} }, book)
	}
	nettest.Virtual(t, func(t *testing.T) {
		c := newMixedCluster(t, service)
		write := func() {
			for seat := range 10 {
				if _, err := book.Call(t.Context(), c.servers[2], fmt.Sprint(seat)); err.Error() != "taken" {
					t.Fatal(err)
				}
			}
		}
		write()
		if _, err := c.servers[2].Node().Group(1).Snapshot(t.Context()); err != nil {
			t.Fatal(err)
		}
		c.restart(2, service)
		write()
		time.Sleep(20 * time.Second)
		c.expectDiverged()
	})
}

// hashed is a state with a custom Hash method, which calls onHash.
type hashed struct {
	Sum    uint64
	onHash func()
}

// hashedService returns a service whose command adds n to a hashed state.
func hashedService(n uint64, onHash func()) func() server.Service {
	return func() server.Service {
		return server.Typed(func() *hashed { return &hashed{onHash: onHash} },
			statemachine.Write("book", func(h *hashed, _ statemachine.Meta, _ string) (string, error) {
				h.Sum += n
				return "", nil
			}))
	}
}

func (h *hashed) Snapshot(w io.Writer) error { return gob.NewEncoder(w).Encode(h.Sum) }
func (h *hashed) Restore(r io.Reader) error  { return gob.NewDecoder(r).Decode(&h.Sum) }

func (h *hashed) Hash() uint64 {
	h.onHash()
	return h.Sum
}

// A custom Hash is compared once. After that, an idle cluster does not hash, append to its log, wake up or send additional frames.
func TestIdleClusterIsComparedOnce(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		var calls atomic.Int64
		count := func() { calls.Add(1) }
		c := newMixedCluster(t, hashedService(1, count), hashedService(1, count), hashedService(2, count))
		idle := func() (frames uint64) {
			time.Sleep(15*time.Second + time.Millisecond)
			for _, p := range c.servers[0].Node().Peers() {
				frames -= p.SentFrames
			}
			time.Sleep(20 * time.Second)
			for _, p := range c.servers[0].Node().Peers() {
				frames += p.SentFrames
			}
			return frames
		}
		if err := c.transfer(1, 1); err != nil { // member 3 would give up leadership, which appends an entry
			t.Fatal(err)
		}
		heartbeats := idle()
		c.book(1, 1, 0)
		last := c.servers[0].Node().Group(1).Status().LastIndex
		frames := idle()
		c.expectDiverged("the state at index")
		if s := c.servers[0].Node().Group(1).Status(); frames > heartbeats || calls.Load() != 3 || !s.Resting || s.LastIndex != last {
			t.Errorf("%d frames (previously %d), %d Hash calls, previous last index %d, status %+v", frames, heartbeats, calls.Load(), last, s)
		}
	})
}

// All members call Hash for the same state, so a panic in it would stop the group on all of them.
func TestPanicInHashDoesNotStopGroup(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		var calls atomic.Int64
		c := newMixedCluster(t, hashedService(1, func() { calls.Add(1); panic("no last element") }))
		c.book(1, 1, 10*time.Second)
		for i, s := range c.servers {
			if failed := s.Node().Group(1).Status().Failed; failed != "" || calls.Load() == 0 {
				t.Fatalf("node %d after %d calls of Hash: %q", i+1, calls.Load(), failed)
			}
		}
		c.expectDiverged()
	})
}

func TestSlowHashIsCalledRarely(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		var calls atomic.Int64
		slow := func() { calls.Add(1); time.Sleep(400 * time.Millisecond) }
		c := newMixedCluster(t, hashedService(1, slow), hashedService(1, slow), hashedService(2, slow))
		c.book(1, 30, 3*time.Second)
		if calls.Load() > 3*9 {
			t.Errorf("got %d Hash calls on three nodes in 90s, want at most 27", calls.Load())
		}
		c.expectDiverged("the state at index")
	})
}

// If state checksums cannot reveal a divergence, the responses during replay do.
func TestReplayDetectsDivergenceWithoutFullChecksum(t *testing.T) {
	t.Parallel()
	type large struct{ Seats map[int]string }
	for name, service := range map[string]func(holder string) server.Service{
		"own snapshots": func(holder string) server.Service {
			return server.Typed(func() *gobbed { return &gobbed{Seats: map[string][]string{}} },
				statemachine.Write("book", func(g *gobbed, _ statemachine.Meta, seat string) (string, error) {
					g.Seats[seat] = []string{holder}
					return holder, nil
				}))
		},
		"large": func(holder string) server.Service {
			return server.Typed(func() *large { return &large{Seats: map[int]string{}} },
				statemachine.Write("book", func(l *large, _ statemachine.Meta, _ string) (string, error) {
					for seat := range 20_000 {
						l.Seats[seat] = holder
					}
					return holder, nil
				}))
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			nettest.Virtual(t, func(t *testing.T) {
				c := newMixedCluster(t, func() server.Service { return service("ann") })
				c.book(1, 1, 10*time.Second)
				c.restart(2, func() server.Service { return service("bob") })
				time.Sleep(10 * time.Second)
				c.expectDiverged(`the response to "book" at index`)
			})
		})
	}
}
