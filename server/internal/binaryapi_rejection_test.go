package internal_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/internal/test/memnet"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/internal/test/servertest"
	"github.com/connectraft/connect/statemachine"
)

// writeFunc sends one write.
type writeFunc func(context.Context, operation) (int, error)

// forEachWayToWrite runs a test against a node whose only place for a command is taken for two seconds, by a write on the same
// connection. Options.Timeout is 1.5 s.
func forEachWayToWrite(t *testing.T, test func(*testing.T, *servertest.Cluster, writeFunc)) {
	for _, way := range []string{"Call", "AtMostOnce", "Start", "Session"} {
		t.Run(way, func(t *testing.T) {
			nettest.Virtual(t, func(t *testing.T) {
				cluster := startHistory(t, 1, admitOnly(1))
				c := connectTo(t, client.Options{AtMostOnce: way == "AtMostOnce", Timeout: 1500 * time.Millisecond}, cluster.Members...)
				session, err := c.OpenSession(t.Context())
				if err != nil {
					t.Fatal(err)
				}
				waitForSlowWrite := appendID.Start(t.Context(), c, operation{Cost: 2 * time.Second})
				defer func() { _, _ = waitForSlowWrite(t.Context()) }()

				test(t, cluster, func(ctx context.Context, o operation) (int, error) {
					switch way {
					case "Start":
						return appendID.Start(ctx, c, o)(ctx)
					case "Session":
						return appendID.Call(ctx, session, o)
					}
					return appendID.Call(ctx, c, o)
				})
			})
		})
	}
}

func TestRejectedWriteReturnsTheCauseOfItsContext(t *testing.T) {
	for name, want := range map[string]error{"deadline": context.DeadlineExceeded, "Options.Timeout": context.DeadlineExceeded,
		"cancel": context.Canceled, "cause": errors.New("the caller's cause")} {
		t.Run(name, func(t *testing.T) {
			forEachWayToWrite(t, func(t *testing.T, _ *servertest.Cluster, send writeFunc) {
				ctx, cancel := context.WithCancelCause(t.Context())
				defer cancel(nil)
				switch name {
				case "deadline":
					var stop context.CancelFunc
					ctx, stop = context.WithTimeout(ctx, time.Second)
					defer stop()
				case "cancel", "cause":
					time.AfterFunc(time.Second, func() { cancel(want) })
				}

				if _, err := send(ctx, operation{}); !errors.Is(err, want) {
					t.Errorf("got %q, want %v", err, want)
				}
			})
		})
	}
}

// randomSource is a seeded source of a test's inputs. Each goroutine needs its own, so that its inputs do not depend on scheduling.
type randomSource struct{ *rand.Rand }

func newRandomSource(seed uint64) randomSource { return randomSource{rand.New(rand.NewPCG(seed, 0))} }

// split returns a source for another goroutine.
func (r randomSource) split() randomSource { return newRandomSource(r.Uint64()) }

func (r randomSource) duration(limit time.Duration) time.Duration {
	return time.Duration(r.Int64N(int64(limit)))
}

// Slow local reads saturate the first node. Readers with a deadline must move to an idle one.
func TestReadsFailOverFromAnOverloadedReplica(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		cluster := startHistory(t, 3, admitOnly(20))
		end := time.Now().Add(2 * time.Minute)

		var running sync.WaitGroup
		for seed := range uint64(30) {
			random := newRandomSource(seed)
			report := connectTo(t, client.Options{}, cluster.Members[0]).Group(1).At(client.Stale(0))
			running.Go(func() {
				for ; time.Now().Before(end); time.Sleep(random.duration(100 * time.Millisecond)) {
					_, _ = listIDs.Call(t.Context(), report, operation{Cost: 100 * time.Millisecond})
				}
			})
		}
		time.Sleep(5 * time.Second)

		var calls, failed atomic.Int32
		for range 10 {
			reader := connectTo(t, client.Options{}, cluster.Members...).Group(1).At(client.Stale(0))
			running.Go(func() {
				for ; time.Now().Before(end); time.Sleep(time.Second) {
					ctx, cancel := context.WithTimeout(t.Context(), time.Second)
					if _, err := listIDs.Call(ctx, reader, operation{}); err != nil {
						failed.Add(1)
					}
					calls.Add(1)
					cancel()
				}
			})
		}
		running.Wait()

		t.Logf("%d of %d reads failed", failed.Load(), calls.Load())
		if failed.Load() > calls.Load()/8 {
			t.Error("want at most an eighth, because two nodes were idle")
		}
	})
}

// Overload, partitions and crashes occur together, with deadlines before and after the time of hedging.
func TestOverloadAndFaultsCauseNoFalseOutcome(t *testing.T) {
	fulltest.Only(t)
	for _, shards := range []int{0, 3} {
		for _, limit := range []int{2, 8, 30} {
			t.Run(fmt.Sprintf("%d shards, limit %d", shards, limit), func(t *testing.T) {
				nettest.Virtual(t, func(t *testing.T) {
					random := newRandomSource(uint64(100*shards + limit))
					writeDuringFaults(t, random, func(c *config.Config) { c.Shards.Count, c.Limits.InflightCommands = shards, limit })
				})
			})
		}
	}
}

func writeDuringFaults(t *testing.T, random randomSource, configure func(*config.Config)) {
	const keys = 12
	cluster := startHistory(t, 3, configure)
	m := cluster.Members
	first := connectTo(t, client.Options{}, m...)
	session, err := first.OpenSession(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	callers := []statemachine.Starter{first, session, connectTo(t, client.Options{AtMostOnce: true}, m...),
		connectTo(t, client.Options{Timeout: time.Second}, m[1], m[2]), connectTo(t, client.Options{Timeout: 4 * time.Second}, m[2], m[0])}

	results := make([]error, 1500)
	var running sync.WaitGroup
	arrivals := random.split()
	running.Go(func() {
		for id := range results {
			time.Sleep(arrivals.duration(80 * time.Millisecond))
			caller, inputs := callers[arrivals.IntN(len(callers))], arrivals.split()
			running.Go(func() {
				results[id] = writeRandomly(t, inputs, caller, operation{Key: fmt.Sprint(id % keys), ID: id})
			})
		}
	})
	for range 6 {
		time.Sleep(random.duration(10 * time.Second))
		injectRandomFault(t, random, cluster, configure)
	}
	running.Wait()
	time.Sleep(3 * time.Minute) // for the writes that are applied late

	var applied []int
	for key := range keys {
		ids, err := listIDs.Call(t.Context(), first, operation{Key: fmt.Sprint(key)})
		if err != nil {
			t.Fatal(err)
		}
		for _, id := range ids {
			if id%keys == key { // a shard has several keys
				applied = append(applied, id)
			}
		}
	}
	checkOutcomes(t, results, applied)
}

// writeRandomly chooses a write's cost, its deadline, the time of its cancellation, and either Call or Start.
func writeRandomly(t *testing.T, random randomSource, caller statemachine.Starter, o operation) (err error) {
	ctx, cancel := context.WithTimeout(t.Context(), random.duration(12*time.Second))
	defer cancel()
	defer time.AfterFunc(random.duration(30*time.Second), cancel).Stop()
	o.Cost = random.duration(200 * time.Millisecond)
	if random.IntN(40) == 0 {
		o.Cost = 4 * time.Second
	}

	var got int
	if random.IntN(2) == 0 {
		got, err = appendID.Call(ctx, caller, o)
	} else {
		wait := appendID.Start(ctx, caller, o)
		time.Sleep(random.duration(4 * time.Second))
		got, err = wait(ctx)
	}
	if err == nil && got != o.ID {
		t.Errorf("write %d got the response of %d", o.ID, got)
	}
	return err
}

// injectRandomFault restarts one node, or drops some of its packets for a while.
func injectRandomFault(t *testing.T, random randomSource, cluster *servertest.Cluster, configure func(*config.Config)) {
	i := random.IntN(len(cluster.Members))
	node := cluster.Members[i].ID
	filters := []func(memnet.Packet) bool{
		func(p memnet.Packet) bool { return p.Involves(node) },
		func(p memnet.Packet) bool { return p.Involves(node) && p.IsPeer() },
		func(p memnet.Packet) bool { return p.From == node && !p.IsPeer() },
		func(p memnet.Packet) bool { return p.To == node && !p.IsPeer() },
	}

	if fault := random.IntN(len(filters) + 1); fault < len(filters) {
		nettest.Network(t).Drop(filters[fault])
	} else {
		cluster.Kill(i)
		time.Sleep(10 * time.Second)
		cluster.RestartWith(i, historyService(), configure)
	}
	time.Sleep(random.duration(5 * time.Second))
	nettest.Network(t).Drop(nil)
}
