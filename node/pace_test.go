package node_test

import (
	"sync"
	"testing"
	"time"

	"github.com/connectraft/connect/node"
)

func TestRemoteWritersNeedOneCommit(t *testing.T) {
	if network.Jitter {
		t.Skip("the test compares latencies")
	}

	virtual(t, func(t *testing.T) {
		const writes, roundTrip = 100, 500 * time.Microsecond
		c := newTestCluster(t, 3, func(o *node.Options) {
			o.Tick = 100 * time.Millisecond
			node.DelayAppends(o, 5*time.Millisecond)
		})
		c.within("the group serves", func() bool { return c.groups[1].Ready() == nil })
		leader := c.groups[c.groups[1].Leader()]

		meanLatency := func(writers int) time.Duration {
			var running sync.WaitGroup
			start := time.Now()
			for range writers {
				running.Go(func() {
					for range writes {
						time.Sleep(roundTrip)
						if _, err := leader.Propose(t.Context(), number(1)); err != nil {
							t.Error(err)
						}
					}
				})
				time.Sleep(roundTrip)
			}
			running.Wait()
			return time.Since(start) / writes
		}

		alone := meanLatency(1)

		// Only one of two writers returns. The timer must end the wait, not the next tick.
		release := node.HoldLoop(leader)
		pair := []node.Call{leader.Go(number(1)), leader.Go(number(1))}
		release()
		allApplied(t, pair)
		start := time.Now()
		allApplied(t, []node.Call{leader.Go(number(1))})
		if took := time.Since(start); took <= alone || took > alone*3/2 {
			t.Errorf("the remaining writer took %v, want %v and a wait of up to half as long", took, alone)
		}

		for _, writers := range []int{4, 16} {
			got := meanLatency(writers)
			t.Logf("%d writers: %v; one writer: %v", writers, got, alone)
			if got > alone*115/100 {
				t.Errorf("%d writers take over 1.15 times as long as one", writers)
			}
		}
	})
}
