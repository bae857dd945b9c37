package lock_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/internal/test/memnet"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/internal/test/servertest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

const (
	contenders    = 50
	contendedKeys = 5
	// firstContender is the first client's host in the network. Those of the nodes are their IDs.
	firstContender = 100
)

// contest is a state whose values number the grants of each key, from 1.
type contest struct {
	Locks  statemachine.Leases[int, int]
	Grants statemachine.Map[int, int]
}

type numberedGrant = statemachine.Grant[int, int]

// referee compares the grants and their ends, when the first replica applies them, with the contexts of their holders.
type referee struct {
	t  *testing.T
	mu sync.Mutex
	// tokens has all tokens of each key, and holders the context of the latest Hold.
	tokens  [contendedKeys][]uint64
	holders [contendedKeys]context.Context
	// ended is the number of the last grant of each key that has expired or was released.
	ended [contendedKeys]int
	// losses counts the contexts that have ended before their release.
	losses int
}

func (r *referee) onApply(g numberedGrant) {
	r.mu.Lock()
	defer r.mu.Unlock()

	tokens := r.tokens[g.Key]
	if g.Value <= len(tokens) { // another replica, or a replay
		return
	}
	if len(tokens) > 0 && g.Token <= tokens[len(tokens)-1] {
		r.t.Errorf("key %d: got the token %d after %d", g.Key, g.Token, tokens[len(tokens)-1])
	}
	if r.ended[g.Key] != g.Value-1 {
		r.t.Errorf("key %d: grant %d precedes the end of the previous one", g.Key, g.Value)
	}
	r.tokens[g.Key] = append(tokens, g.Token)
}

func (r *referee) onEnd(_ *contest, _ statemachine.Meta, key, number int) {
	r.mu.Lock()
	defer r.mu.Unlock()

	if number <= r.ended[key] {
		return
	}
	if held := r.holders[key]; held != nil && held.Err() == nil {
		r.t.Errorf("key %d: grant %d has ended before its holder's context", key, number)
	}
	r.ended[key] = number
}

func (r *referee) onHold(held context.Context, g numberedGrant) {
	r.mu.Lock()
	defer r.mu.Unlock()

	if g.Value > r.ended[g.Key] {
		r.holders[g.Key] = held
	} else if held.Err() == nil {
		r.t.Errorf("key %d: Hold has returned grant %d after its end", g.Key, g.Value)
	}
}

func (r *referee) onLoss() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.losses++
}

// counts returns the number of grants of each key.
func (r *referee) counts() (counts [contendedKeys]int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for key, tokens := range r.tokens {
		counts[key] = len(tokens)
	}
	return counts
}

// A seed determines the faults and the holding times, but not the scheduling of goroutines.
func TestLeasesAreExclusiveUnderFaults(t *testing.T) {
	fulltest.Only(t)
	for seed := range uint64(6) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			nettest.Virtual(t, func(t *testing.T) { runContest(t, seed) })
		})
	}
}

func runContest(t *testing.T, seed uint64) {
	r, duration := &referee{t: t}, []time.Duration{3 * time.Second, 10 * time.Second}[seed%2]
	lease := statemachine.Lease("lock", func(s *contest) *statemachine.Leases[int, int] { return &s.Locks }, duration, r.onEnd)
	acquire := statemachine.Write("acquire", func(s *contest, meta statemachine.Meta, key int) (numberedGrant, error) {
		grant, err := s.Locks.Grant(meta, key, s.Grants.At(key)+1, "")
		if err == nil {
			s.Grants.Set(key, grant.Value)
			r.onApply(grant)
		}
		return grant, err
	}).Key().Waits(statemachine.ErrHeld, func(s *contest, key int) int {
		if _, isHeld := s.Locks.Get(key); isHeld {
			return 0
		}
		return 1
	})
	cluster := servertest.Start(t, server.Typed(func() *contest { return new(contest) }, lease, acquire), 3)

	ctx, cancel := context.WithCancel(t.Context())
	var clients sync.WaitGroup
	defer clients.Wait()
	defer cancel()
	for i := range uint64(contenders) {
		c, random := cluster.Client(nettest.Network(t).Host(firstContender+i)), rand.New(rand.NewPCG(seed, 1+i))
		key := int(i % contendedKeys) // with random keys, one could be without contenders at the end
		clients.Go(func() {
			for {
				held, grant, release, err := lease.Hold(ctx, c, acquire, key)
				if err != nil {
					if ctx.Err() == nil {
						t.Errorf("client %d: %v", i, err)
					}
					return
				}

				r.onHold(held, grant)
				select {
				case <-time.After(time.Duration(random.Int64N(int64(3 * duration)))):
				case <-held.Done():
				}
				if errors.Is(context.Cause(held), statemachine.ErrNotHeld) {
					r.onLoss()
					time.Sleep(duration) // lets the lease expire instead
				}
				_ = release()
			}
		})
	}

	f := &saboteur{cluster, nettest.Network(t), rand.New(rand.NewPCG(seed, 0)), duration}
	f.injectAll(t)
	before := r.counts()
	time.Sleep(6 * duration)
	cancel()
	clients.Wait()

	t.Logf("leases of %v: %v grants, %d losses", duration, r.counts(), r.losses)
	for key, count := range r.counts() {
		if count == before[key] {
			t.Errorf("key %d was not granted after the faults", key)
		}
	}
	if r.losses == 0 {
		t.Error("no fault has ended a context")
	}
}

// saboteur injects faults.
type saboteur struct {
	cluster  *servertest.Cluster
	network  *memnet.Network
	random   *rand.Rand
	duration time.Duration // of a lease
}

// injectAll injects each fault twice, in random order.
func (f *saboteur) injectAll(t *testing.T) {
	faults := []struct {
		name   string
		inject func(leader int)
	}{
		{"leader is killed", func(leader int) { f.kill(leader) }},
		{"quorum is killed", func(leader int) { f.kill((leader+1)%3, (leader+2*f.random.IntN(2))%3) }},
		{"leader is paused", func(leader int) { // its packets arrive afterwards
			f.drop(func(p memnet.Packet) bool { return p.Involves(uint64(leader + 1)) })
		}},
		{"leader is partitioned from its peers", func(leader int) {
			f.drop(func(p memnet.Packet) bool { return p.Involves(uint64(leader+1)) && contenderOf(p) == 0 })
		}},
		{"half of the clients are cut off", func(int) { f.drop(func(p memnet.Packet) bool { return contenderOf(p)%2 == 1 }) }},
		{"half of the clients get no responses", func(int) {
			f.drop(func(p memnet.Packet) bool { return p.To >= firstContender && p.To%2 == 0 })
		}},
		{"leader's clock steps", func(leader int) { f.stepClocks(time.Hour, leader) }},
		{"all clocks step slightly", func(int) { f.stepClocks(f.duration/11, 0, 1, 2) }}, // too little for the grace period
		{"all clocks step ahead", func(int) { f.stepClocks(f.duration/2+f.upTo(2*f.duration), 0, 1, 2) }},
		{"all clocks step back", func(int) { f.stepClocks(-time.Hour, 0, 1, 2) }},
	}

	for _, i := range f.random.Perm(2 * len(faults)) {
		time.Sleep(f.upTo(f.duration))
		for start := time.Now(); leaderOf(f.cluster) < 0; time.Sleep(10 * time.Millisecond) {
			if time.Since(start) > time.Minute {
				t.Fatal("no leader was elected")
			}
		}
		fault := faults[i%len(faults)]
		t.Logf("%s: %s", time.Now().Format(time.TimeOnly), fault.name)
		fault.inject(leaderOf(f.cluster))
	}
}

// contenderOf returns the host of the client that sends or receives a packet, or 0.
func contenderOf(p memnet.Packet) uint64 {
	if host := max(p.From, p.To); host >= firstContender {
		return host
	}
	return 0
}

func (f *saboteur) upTo(limit time.Duration) time.Duration {
	return time.Duration(f.random.Int64N(int64(limit)))
}

func (f *saboteur) kill(nodes ...int) {
	for _, i := range nodes {
		f.cluster.Kill(i)
	}
	time.Sleep(f.upTo(3 * f.duration))
	for _, i := range nodes {
		f.cluster.Restart(i)
	}
}

func (f *saboteur) drop(isDropped func(memnet.Packet) bool) {
	f.network.Drop(isDropped)
	time.Sleep(f.upTo(3 * f.duration))
	f.network.Drop(nil)
}

// stepClocks sets the clocks of nodes, while most clients cannot renew. It corrects a step back, and that of
// a minority.
func (f *saboteur) stepClocks(step time.Duration, nodes ...int) {
	f.network.Drop(func(p memnet.Packet) bool { return contenderOf(p)%4 != 0 })
	defer f.network.Drop(nil)

	for _, i := range nodes {
		f.cluster.Skews[i].Add(int64(step))
		if step < 0 || len(nodes) == 1 {
			defer f.cluster.Skews[i].Add(-int64(step))
		}
	}
	time.Sleep(2 * f.duration)
}
