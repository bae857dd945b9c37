package node_test

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/connectraft/connect/node"
)

// startWorkers starts callers that each repeat a write and wait for capacity. They start one per tick.
func startWorkers(t *testing.T, g *node.Group, count int, cost time.Duration) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var workers sync.WaitGroup
	for range count {
		workers.Go(func() {
			for ctx.Err() == nil {
				_, _ = g.Propose(ctx, []byte(cost.String()))
			}
		})
		time.Sleep(tick)
	}
	return func() {
		cancel()
		workers.Wait()
	}
}

func TestEmptyBacklogEndsTheWriteLimit(t *testing.T) {
	virtual(t, func(t *testing.T) {
		_, groups := startSlowGroup(t, 1)
		g := groups[1]

		// The cheap writes are estimated to cost as much as the slow ones before them.
		calls := append(proposeAsync(g, 20, tick.String()), proposeAsync(g, 100, "0s")...)
		time.Sleep(15 * tick)
		if !g.Status().Overloaded {
			t.Fatal("Overloaded = false behind the slow writes, want true")
		}
		allApplied(t, calls)

		allApplied(t, proposeAsync(g, 100, "1us"))
	})
}

func TestQueuedWritesDoNotStarveOthers(t *testing.T) {
	virtual(t, func(t *testing.T) {
		_, groups := startSlowGroup(t, 1)
		g := groups[1]
		defer startWorkers(t, g, 50, tick)()
		time.Sleep(backlogTimeout)

		for range 3 {
			allApplied(t, proposeAsync(g, 5, tick.String()))
		}

		_, err := proposeAsync(g, 25, tick.String())[24].Wait(background(t))
		overloaded(t, "a write beyond half of the limit", err)
	})
}

func TestFollowerRetriesThrottledWritesInOrder(t *testing.T) {
	virtual(t, func(t *testing.T) {
		const round = backlogTimeout * 3 / 5 // the time to apply one write of each worker
		_, groups := startSlowGroup(t, 1, 0)
		follower := groups[2]
		defer startWorkers(t, follower, int(round/tick), tick)()
		time.Sleep(backlogTimeout)

		for range 5 {
			time.Sleep(5 * tick) // other callers take the capacity that the previous write has freed
			ctx, cancel := context.WithTimeout(t.Context(), backlogTimeout)
			_, err := follower.Propose(ctx, []byte("0s"))
			cancel()
			if err != nil {
				t.Fatalf("a write behind %v of work failed: %v", round, err)
			}
		}
	})
}

func TestBacklogOfVerySlowWritesStaysLimited(t *testing.T) {
	virtual(t, func(t *testing.T) {
		const cost = backlogTimeout * 2 / 5
		_, groups := startSlowGroup(t, 1)
		g := groups[1]
		allApplied(t, proposeAsync(g, 3, cost.String())[:2]) // measures the cost
		time.Sleep(3 * tick)

		defer startWorkers(t, g, 10, cost)()
		for range 5 {
			time.Sleep(cost)
			if inflight := g.Status().Inflight; inflight > 2 {
				t.Fatalf("%d writes are in flight, want at most 2", inflight)
			}
		}
	})
}

func TestFollowerRetriesDoNotRestartAnOverload(t *testing.T) {
	virtual(t, func(t *testing.T) {
		const cost, workers = backlogTimeout * 2 / 5, 20
		_, groups := startSlowGroup(t, 1, 1)
		leader := groups[1]
		allApplied(t, proposeAsync(leader, 5, cost.String())[:2]) // measures the cost
		time.Sleep(3 * tick)

		stop := startWorkers(t, groups[2], workers, cost)
		time.Sleep(4 * cost) // the leader's backlog becomes empty
		stop()

		time.Sleep(workers / 2 * cost)
		if s := leader.Status(); s.Applied < s.Commit {
			t.Errorf("%d entries are still unapplied, want 0", s.Commit-s.Applied)
		}
	})
}
