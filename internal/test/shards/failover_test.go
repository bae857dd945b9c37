package shards

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/engine/shard"
	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/internal/test/memnet"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// resumeTime limits the virtual time from the election of a new leader until an operation completes. It allows for several round
// trips, but not for a tick or a polling period.
const resumeTime = 20 * time.Millisecond

// failover is a cluster with one shard, whose leader is about to die.
type failover struct {
	*cluster
	leader, follower, outsider int
}

// killLeader runs a test for kills at different times within a tick. prepare returns an operation that starts after the kill, and
// must complete within resumeTime of the election.
func killLeader(t *testing.T, service func() server.Service, prepare func(c failover) (operation func() error)) {
	for _, phase := range []time.Duration{10 * time.Millisecond, 60 * time.Millisecond} {
		nettest.Virtual(t, func(t *testing.T) {
			c := failover{cluster: start(t, service(), 4, 1, driftTicks, func(cfg *config.Config) { cfg.Raft.Balance = false })}
			c.await("a leader", func() bool { return private.Of(c.Servers[0].Node()).ClientGroup(shard.FirstGroup).Leader() != 0 })
			time.Sleep(2*time.Second + phase) // A node that has just started does not vote.
			for i, s := range c.Servers {
				switch g := s.Node().Group(shard.FirstGroup); {
				case g == nil:
					c.outsider = i
				case g.Status().Role == "leader":
					c.leader = i
				default:
					c.follower = i
				}
			}
			operation := prepare(c)

			events := c.Servers[c.follower].Node().Subscribe(1024)
			killed := time.Now()
			var killing sync.WaitGroup
			defer killing.Wait()
			killing.Go(func() { c.Kill(c.leader) }) // Kill closes the node at once, but then waits for idle clients.
			time.Sleep(2 * memnet.Latency)          // A write that is forwarded before the connection closes has an unknown outcome.
			if err := operation(); err != nil {
				t.Fatal(err)
			}
			resumed := time.Now()
			time.Sleep(time.Second) // The follower may learn of the election last.
			events.Close()
			for e := range events.C {
				if e.Kind == node.LeaderChanged && e.Group == shard.FirstGroup && e.Peer != 0 {
					election, delay := e.Time.Sub(killed), resumed.Sub(e.Time)
					t.Logf("elected after %v, resumed %v later", election, delay)
					if election >= config.Default().Raft.Tick || delay > resumeTime {
						t.Errorf("want an election within a tick, and the operation to complete within %v of the election", resumeTime)
					}
					return
				}
			}
			t.Error("no leader was elected")
		})
	}
}

// clientAt returns a client with the addresses of all nodes, starting with the given one.
func (c failover) clientAt(first int) *client.Client {
	options := client.Options{Dialer: nettest.Dialer(c.t)}
	for i := range c.Members {
		options.Addresses = append(options.Addresses, c.Members[(first+i)%len(c.Members)].Client)
	}
	opened, err := client.Open(options)
	noError(c.t, err)
	c.t.Cleanup(func() { _ = opened.Close() })
	return opened
}

func TestRequestsResumeAfterFailover(t *testing.T) {
	callers := map[string]func(failover) statemachine.Caller{
		"client":   func(c failover) statemachine.Caller { return c.clientAt(c.leader) },
		"follower": func(c failover) statemachine.Caller { return c.Servers[c.follower] },
		"outsider": func(c failover) statemachine.Caller { return c.Servers[c.outsider] },
	}
	for name, callerOf := range callers {
		t.Run(name, func(t *testing.T) {
			killLeader(t, counterService, func(c failover) func() error {
				caller, ctx := callerOf(c), c.t.Context()
				_, err := increment.Call(ctx, caller, "k")
				noError(c.t, err)
				return func() (readErr error) {
					var read sync.WaitGroup
					read.Go(func() { _, readErr = get.Call(ctx, caller, "k") })
					if value, err := increment.Call(ctx, caller, "k"); value != 2 {
						c.t.Errorf("second increment = %d, %v; want 2", value, err)
					}
					read.Wait()
					return readErr
				}
			})
		})
	}
}

func TestWatchResumesAfterFailover(t *testing.T) {
	fulltest.Only(t)
	nodes := map[string]func(failover) int{
		"on the leader": func(c failover) int { return c.leader },
		"on a follower": func(c failover) int { return c.follower },
		"proxied":       func(c failover) int { return c.outsider },
	}
	for name, nodeOf := range nodes {
		t.Run(name, func(t *testing.T) {
			killLeader(t, counterService, func(c failover) func() error {
				watcher, ctx := c.clientAt(nodeOf(c)), c.t.Context()
				results := make(chan error, 2)
				go func() {
					for value, err := range get.Watch(ctx, watcher, "k") {
						results <- err
						if value > 0 || err != nil {
							return
						}
					}
				}()
				noError(c.t, <-results)
				return func() error {
					if _, err := increment.Call(ctx, c.Servers[c.follower], "k"); err != nil {
						return err
					}
					return <-results
				}
			})
		})
	}
}

func TestTimerAndEffectResumeAfterFailover(t *testing.T) {
	fulltest.Only(t)
	type meta = statemachine.Meta
	const delay = 200 * time.Millisecond
	var isLeaderDead atomic.Bool
	var completed chan struct{}
	complete := func() {
		select {
		case completed <- struct{}{}:
		default:
		}
	}
	schedule := statemachine.Write("schedule", func(s *reminders, m meta, key string) (bool, error) {
		s.Due.Set(key, m.Time.Add(delay))
		return true, nil
	}).Key()
	submit := statemachine.Write("submit", func(s *reminders, m meta, key string) (bool, error) {
		s.Outgoing.Add(m, key)
		return true, nil
	}).Key()
	timer := statemachine.Timer("due", func(s *reminders) *statemachine.Timers[string] { return &s.Due },
		func(*reminders, meta, string) { complete() })
	effect := statemachine.Effect("send", func(s *reminders) *statemachine.Outbox[string] { return &s.Outgoing },
		func(*reminders, meta, string, struct{}, error) { complete() },
	).Bind(func(ctx context.Context, _ statemachine.Caller, _, _ string) (struct{}, error) {
		if !isLeaderDead.Load() {
			<-ctx.Done()
		}
		return struct{}{}, ctx.Err()
	})
	service := func() server.Service {
		completed = make(chan struct{}, 1)
		isLeaderDead.Store(false)
		return server.Typed(func() *reminders { return new(reminders) }, schedule, submit, timer, effect)
	}

	for name, call := range map[string]func(context.Context, statemachine.Caller, string) (bool, error){
		"timer": schedule.Call, "effect": submit.Call,
	} {
		t.Run(name, func(t *testing.T) {
			killLeader(t, service, func(c failover) func() error {
				_, err := call(c.t.Context(), c.Servers[c.leader], "k")
				noError(c.t, err)
				time.Sleep(delay - 10*time.Millisecond) // The timer is due during the election.
				isLeaderDead.Store(true)
				return func() error {
					select {
					case <-completed:
						return nil
					case <-time.After(time.Minute):
						return fmt.Errorf("the %s did not complete", name)
					}
				}
			})
		})
	}
}
