// Package historytest checks what clients observe while faults are injected into a cluster of complete servers in virtual time. It
// covers the code that the simulation does not run: the Go client, the ports and their retries.
//
// Clients (clients.go, pipelines.go, whileleader.go) increment and read counters (service.go) during each fault
// (faults.go), and history.go checks their results.
// A seed determines the configuration and the faults, but not the load or the scheduling of goroutines, so reproducing a failure may
// take several runs.
package historytest

import (
	"context"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/test/memnet"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/internal/test/servertest"
	"github.com/connectraft/connect/server"
)

// run is the state of one seed. Nodes are identified by their index in the cluster.
type run struct {
	t *testing.T
	// random is used only by the test's goroutine.
	random  *rand.Rand
	shards  int
	network *memnet.Network
	cluster *servertest.Cluster
	nodes   []member
	history *history
	load    sync.WaitGroup
}

// member is the part of a node's state that goroutines other than the test's may access.
type member struct {
	// server is closed while the node is down.
	server      atomic.Pointer[server.Server]
	isSlow      atomic.Bool
	leaderCalls leaderCalls
}

// Run checks one seed. Call it inside nettest.Virtual.
func Run(t *testing.T, seed uint64) {
	random := rand.New(rand.NewPCG(seed, 0))
	r := &run{t: t, random: random, history: newHistory(t), nodes: make([]member, choose(random, 3, 5)), shards: choose(random, 0, 0, 4)}
	r.network = nettest.Network(t)
	r.network.PeerLatency = choose(random, time.Millisecond, 20*time.Millisecond)
	usesLeases := choose(random, false, false, true) // leases prevent early elections, so most seeds have none
	t.Logf("%d nodes, %d shards, latency %v, leases %t", len(r.nodes), r.shards, r.network.PeerLatency, usesLeases)
	r.startCluster()

	ctx, cancel := context.WithCancel(t.Context())
	r.startClients(ctx, usesLeases)
	defer r.load.Wait()
	defer cancel()
	r.injectFaults()
	cancel()
	r.load.Wait()

	time.Sleep(3 * time.Second) // a write that was wrongly reported as failed may still be in flight
	c := r.newClient()
	for _, key := range keys {
		applied, err := listWrites.Call(t.Context(), c, key)
		if err != nil {
			t.Fatalf("the cluster did not recover: %v", err)
		}
		r.history.checkOutcomes(key, applied)
		r.history.checkTerms(key, applied)
	}
	r.history.checkCoverage()
}

func choose[T any](random *rand.Rand, options ...T) T { return options[random.IntN(len(options))] }

func (r *run) startCluster() {
	r.t.Cleanup(func() { time.Sleep(requestTimeout) }) // lets the goroutines of closed connections end
	r.cluster = servertest.Start(r.t, newService(new(atomic.Bool)), 0)
	for i := range r.nodes {
		r.cluster.Add(false)
		r.cluster.Members[i].HTTP = nettest.Address(r.t)
	}
	for i := range r.nodes {
		r.startNode(i)
		time.Sleep(r.upTo(100 * time.Millisecond)) // so that the nodes do not tick at the same instant
	}
	for _, s := range r.cluster.Servers {
		if err := s.WaitReady(r.t.Context()); err != nil {
			r.t.Fatal(err)
		}
	}
}

func (r *run) startNode(i int) {
	service := newService(&r.nodes[i].isSlow)
	if r.shards == 0 { // writes to shards are not bound to a term
		service = service.WhileLeader(r.whileLeader(i))
	}
	r.cluster.RestartWith(i, service, func(c *config.Config) { c.Shards.Count, c.Snapshot.Entries = r.shards, 500 })
	r.nodes[i].server.Store(r.cluster.Servers[i])
}

func (r *run) upTo(limit time.Duration) time.Duration {
	return time.Duration(r.random.Int64N(int64(limit)))
}
