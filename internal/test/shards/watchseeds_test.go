package shards

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/engine/shard"
	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/internal/test/proctest"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/statemachine"
)

var watchSeeds = flag.Uint64("shards.seeds", 1, "the number of seeds that TestWatchSeeds runs")

// Proxied watches keep the guarantees of local ones. A seed fixes the random choices, but not the scheduling of goroutines.
func TestWatchSeeds(t *testing.T) {
	proctest.Long(t)
	for seed := range *watchSeeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			nettest.Virtual(t, func(t *testing.T) {
				w := &watchTrial{forwarding: startForwarding(t), random: rand.New(rand.NewPCG(seed, 0))}
				w.run()
			})
		})
	}
}

// watchTrial increments one counter, and watches it on every node.
type watchTrial struct {
	forwarding
	random *rand.Rand
	// acked is the value of the last acknowledged write.
	acked    int
	watchers []*trialWatcher
	running  sync.WaitGroup
}

type trialWatcher struct {
	node   int
	cancel context.CancelFunc
	// value is the latest result, or -1 before the first one.
	value atomic.Int64
}

func (w *watchTrial) run() {
	w.t.Cleanup(w.running.Wait)
	for i := range 2 * len(w.Servers) { // two for each node: write replaces only the second one
		w.watchers = append(w.watchers, w.startWatcher(i%len(w.Servers)))
	}
	for _, fault := range w.random.Perm(3) {
		i := w.random.IntN(len(w.Servers))
		if leader := w.dispatcher().Leader(); w.random.IntN(2) == 0 && leader != 0 {
			i = int(leader - 1)
		}
		isMove, isKill := fault != 0, fault != 1
		if isMove {
			w.decommission(i, true)
		}
		w.write()
		if isKill {
			w.Kill(i)
			w.write()
			w.Restart(i)
			w.replaceWatcher(i)
			w.replaceWatcher(len(w.Servers) + i)
		}
		if isMove {
			w.await("the eviction", func() bool {
				w.write()
				return w.Servers[i].Node().Group(shard.FirstGroup) == nil
			})
			w.decommission(i, false)
		}
		for _, watcher := range w.watchers {
			w.await(fmt.Sprint("the last write on node ", watcher.node+1), func() bool { return watcher.value.Load() >= int64(w.acked) })
		}
	}
}

func (w *watchTrial) decommission(i int, on bool) {
	w.await("the catalog change", func() bool {
		return private.Of(w.Servers[i].Node()).Decommission(w.t.Context(), uint64(i+1), on) == nil
	})
}

// write increments the counter a few times through random nodes. It starts a new watch after each write.
func (w *watchTrial) write() {
	for range 1 + w.random.IntN(3) {
		time.Sleep(time.Duration(w.random.IntN(300)) * time.Millisecond)
		if s := w.Servers[w.random.IntN(len(w.Servers))]; s != nil {
			if n, err := increment.Call(w.t.Context(), s, "k"); err == nil {
				w.acked = n
			} else if !errors.Is(err, node.ErrUnknown) && !errors.Is(err, node.ErrNoLeader) {
				w.t.Errorf("write: %v", err)
			}
		}
		if i := w.random.IntN(len(w.Servers)); w.Servers[i] != nil {
			w.replaceWatcher(len(w.Servers) + i)
		}
	}
}

func (w *watchTrial) replaceWatcher(position int) {
	old := w.watchers[position]
	old.cancel()
	w.watchers[position] = w.startWatcher(old.node)
}

// startWatcher starts a watch whose first result must include everything that was acknowledged or watched before.
func (w *watchTrial) startWatcher(i int) *trialWatcher {
	ctx, cancel := context.WithCancel(w.t.Context())
	watcher := &trialWatcher{node: i, cancel: cancel}
	watcher.value.Store(-1)
	last := statemachine.Update[int]{Answer: w.acked}
	for _, other := range w.watchers {
		last.Answer = max(last.Answer, int(other.value.Load()))
	}
	updates := get.Updates(ctx, w.Servers[i], "k")
	w.running.Go(func() {
		for u, err := range updates {
			if ctx.Err() != nil || errors.Is(err, node.ErrClosed) || errors.Is(err, statemachine.ErrUnconfirmed) {
				continue
			}
			if err != nil || u.IsAnew || u.Answer < last.Answer || u.Index < last.Index {
				w.t.Errorf("node %d: got %+v, %v after %+v", i+1, u, err, last)
			}
			last = u
			watcher.value.Store(int64(u.Answer))
		}
	})
	return watcher
}
