package internal_test

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/test/memnet"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/internal/test/servertest"
)

var runIncidents = flag.Bool("binaryapi.incidents", false, "run TestOutcomesDuringIncidents, which takes minutes")

// scenario is a load of Go clients on three nodes, with an optional fault.
type scenario struct {
	// One of these three fields selects the load.
	rate    float64 // writes per second
	workers int     // callers that write one after another
	batch   int     // concurrent writes every 15 s

	cost      time.Duration // apply time of a write
	slowEvery int           // if set, every such write costs 1.5 s
	length    time.Duration // the default is a minute

	limit, shards int
	fault         func(*scenarioRun)

	clients                           int
	timeout                           time.Duration
	usesCancel, usesStart, atMostOnce bool
	reachesOnlyFollower, usesProxy    bool
}

// scenarioRun is the state of a running scenario.
type scenarioRun struct {
	scenario
	t       *testing.T
	cluster *servertest.Cluster
	leader  int // the index of the initial leader
	callers []*client.Client

	mu      sync.Mutex
	results []error // by the ID of the write
}

// Whatever happens, a write that is reported as not applied is never applied, and no write is lost or applied twice. With -v, the
// test prints how often each outcome was reported.
func TestOutcomesDuringIncidents(t *testing.T) {
	if !*runIncidents {
		t.Skip("a long test: it runs with -binaryapi.incidents")
	}

	const cost, short = 50 * time.Millisecond, 20 * time.Second
	hasData := func(p memnet.Packet) bool { return len(p.Data) > 0 }
	for name, s := range map[string]scenario{
		"limit, twice the capacity":   {rate: 40, cost: cost, limit: 20},
		"limit, slight overload":      {rate: 24, cost: cost, limit: 20},
		"limit, heavy overload":       {rate: 100, cost: cost, limit: 20},
		"small limit":                 {rate: 40, cost: cost, limit: 4},
		"limit, shards":               {rate: 40, cost: cost, limit: 20, shards: 2},
		"limit, 20 clients":           {rate: 40, cost: cost, limit: 20, clients: 20},
		"limit, 200 clients":          {rate: 40, cost: cost, limit: 20, clients: 200},
		"limit, AtMostOnce":           {rate: 40, cost: cost, limit: 20, atMostOnce: true},
		"limit, Start":                {rate: 40, cost: cost, limit: 20, usesStart: true},
		"limit, canceled calls":       {rate: 40, cost: cost, limit: 20, usesCancel: true},
		"limit, follower":             {rate: 40, cost: cost, limit: 20, reachesOnlyFollower: true},
		"limit, workers":              {workers: 100, cost: cost, limit: 20},
		"limit, batches":              {batch: 150, cost: cost, limit: 20},
		"limit, rolling restart":      {rate: 40, cost: cost, limit: 20, fault: restartInTurn},
		"limit, leader down":          {rate: 40, cost: cost, limit: 20, fault: killNodes(0)},
		"limit, pauses":               {rate: 50, cost: time.Millisecond, slowEvery: 250, limit: 20, length: short},
		"limit, pauses, 50 clients":   {rate: 50, cost: time.Millisecond, slowEvery: 250, limit: 20, length: short, clients: 50},
		"limit, mixed costs":          {rate: 20, cost: time.Millisecond, slowEvery: 35, limit: 5},
		"limit, slow write in batch":  {batch: 100, cost: time.Millisecond, slowEvery: 100, limit: 20},
		"default, twice the capacity": {rate: 40, cost: cost},
		"default, slight overload":    {rate: 24, cost: cost},
		"default, workers":            {workers: 120, cost: cost},
		"default, batches":            {batch: 190, cost: cost},
		"followers down":              {rate: 40, length: short, fault: killNodes(1, 2)},
		"leader and follower down":    {rate: 40, length: short, fault: killNodes(0, 1)},
		"leader down":                 {rate: 40, length: short, fault: killNodes(0)},
		"partition":                   {rate: 40, length: short, fault: dropPackets(1, 15*time.Second, memnet.Packet.IsPeer)},
		"short partitions":            {rate: 40, length: short, fault: dropPackets(4, 2500*time.Millisecond, memnet.Packet.IsPeer)},
		"all down":                    {rate: 40, length: short, fault: killNodes(0, 1, 2)},
		"all down, proxy":             {rate: 40, length: short, usesProxy: true, fault: killNodes(0, 1, 2)},
		"all down, proxy, AtMostOnce": {rate: 40, length: short, usesProxy: true, atMostOnce: true, fault: killNodes(0, 1, 2)},
		"all frozen":                  {rate: 40, length: short, fault: dropPackets(1, 15*time.Second, hasData)},
		"rolling restart":             {rate: 40, length: short, fault: restartInTurn},
		"rolling restart, AtMostOnce": {rate: 40, length: short, atMostOnce: true, fault: restartInTurn},
		"rolling restart, proxy":      {rate: 40, length: short, usesProxy: true, fault: restartInTurn},
	} {
		for _, s.timeout = range []time.Duration{2 * time.Second, 5 * time.Second, 0} {
			if s.usesCancel && s.timeout == 0 {
				continue
			}
			t.Run(fmt.Sprintf("%s, timeout %v", name, s.timeout), func(t *testing.T) { nettest.Virtual(t, s.run) })
		}
	}
}

func (s scenario) configure(c *config.Config) {
	c.Shards.Count = s.shards
	if s.limit > 0 {
		c.Limits.InflightCommands, c.Limits.InflightWait = s.limit, 10*time.Millisecond
	}
}

func (s scenario) run(t *testing.T) {
	r := &scenarioRun{scenario: s, t: t, cluster: startHistory(t, 3, s.configure)}
	r.leader = int(r.cluster.Servers[0].Node().Group(1).Leader() - 1)
	r.openClients()

	var load sync.WaitGroup
	load.Go(r.offerLoad)
	if s.fault != nil {
		time.Sleep(2 * time.Second)
		s.fault(r)
	}
	load.Wait()
	time.Sleep(25 * time.Second) // for the writes that are applied late

	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	applied, err := listIDs.Call(ctx, r.cluster.Client(nettest.Dialer(t)), operation{})
	if err != nil {
		t.Fatal(err)
	}
	checkOutcomes(t, r.results, applied)
}

// openClients opens clients that can reach only their configured addresses, and lets them find the leader.
func (r *scenarioRun) openClients() {
	m := r.cluster.Members
	o := client.Options{AtMostOnce: r.atMostOnce, Addresses: []string{m[0].Client, m[1].Client, m[2].Client}}
	if r.reachesOnlyFollower {
		o.Addresses = []string{m[(r.leader+1)%3].Client}
	} else if r.usesProxy {
		o.Addresses = []string{r.startProxy()}
	}
	o.Dialer = dialerFunc(func(ctx context.Context, address string) (net.Conn, error) {
		if !slices.Contains(o.Addresses, address) {
			return nil, errNoRoute
		}
		return nettest.Network(r.t).Dial(ctx, address)
	})

	for range max(1, r.clients) {
		c := connectTo(r.t, o)
		for range 3 {
			if _, err := appendID.Call(r.t.Context(), c, operation{ID: -1}); err != nil {
				r.t.Fatal(err)
			}
		}
		r.callers = append(r.callers, c)
	}
}

// startProxy returns the address of a round-robin proxy that accepts every connection, and closes it if no node is up.
func (r *scenarioRun) startProxy() string {
	l := nettest.Listen(r.t)
	r.t.Cleanup(func() { _ = l.Close() })
	go func() {
		for first := r.leader; ; first++ {
			in, err := l.Accept()
			if err != nil {
				return
			}
			go r.forward(in, first)
		}
	}()
	return l.Addr().String()
}

func (r *scenarioRun) forward(in net.Conn, first int) {
	defer in.Close()
	time.Sleep(time.Millisecond)

	for i := range 3 {
		out, err := nettest.Dial(r.t, r.cluster.Members[(first+i)%3].Client)
		if err != nil {
			continue
		}
		go func() {
			defer out.Close()
			_, _ = io.Copy(out, in)
		}()
		_, _ = io.Copy(in, out)
		return
	}
}

// offerLoad returns when all its writes have returned.
func (r *scenarioRun) offerLoad() {
	var writes sync.WaitGroup
	defer writes.Wait()
	end := time.Now().Add(cmp.Or(r.length, time.Minute))

	for range r.workers {
		writes.Go(func() {
			for ; time.Now().Before(end); time.Sleep(time.Millisecond) {
				r.write()
			}
		})
		time.Sleep(r.cost)
	}
	for ; r.batch > 0 && time.Now().Before(end); time.Sleep(15 * time.Second) {
		for range r.batch {
			writes.Go(r.write)
		}
	}
	for random := rand.New(rand.NewPCG(1, 1)); r.rate > 0 && time.Now().Before(end); {
		writes.Go(r.write)
		time.Sleep(time.Duration((0.5 + random.Float64()) / r.rate * float64(time.Second)))
	}
}

// write makes one call, and records its result.
func (r *scenarioRun) write() {
	r.mu.Lock()
	o := operation{ID: len(r.results), Cost: r.cost}
	r.results = append(r.results, nil)
	r.mu.Unlock()
	if r.slowEvery > 0 && o.ID%r.slowEvery == 1 {
		o.Cost = 1500 * time.Millisecond
	}

	ctx, cancel := context.WithCancel(r.t.Context())
	defer cancel()
	if r.usesCancel {
		defer time.AfterFunc(r.timeout, cancel).Stop()
	} else if r.timeout > 0 {
		ctx, cancel = context.WithTimeout(ctx, r.timeout)
		defer cancel()
	}

	var err error
	if c := r.callers[o.ID%len(r.callers)]; r.usesStart {
		_, err = appendID.Start(ctx, c, o)(ctx)
	} else {
		_, err = appendID.Call(ctx, c, o)
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	r.results[o.ID] = err
}

// killNodes stops nodes for 15 s. Their offsets count from the leader.
func killNodes(offsets ...int) func(*scenarioRun) {
	return func(r *scenarioRun) {
		var killed sync.WaitGroup
		for _, offset := range offsets {
			killed.Go(func() { r.cluster.Kill((r.leader + offset) % 3) })
		}
		killed.Wait()

		time.Sleep(15 * time.Second)
		for _, offset := range offsets {
			r.cluster.RestartWith((r.leader+offset)%3, historyService(), r.configure)
		}
	}
}

// dropPackets loses the selected packets during several periods of the given length.
func dropPackets(periods int, length time.Duration, isDropped func(memnet.Packet) bool) func(*scenarioRun) {
	return func(r *scenarioRun) {
		for range periods {
			nettest.Network(r.t).Drop(isDropped)
			time.Sleep(length)
			nettest.Network(r.t).Drop(nil)
			time.Sleep(2 * time.Second)
		}
	}
}

// restartInTurn stops and starts each node gracefully, beginning with the leader.
func restartInTurn(r *scenarioRun) {
	for offset := range 3 {
		i := (r.leader + offset) % 3
		if err := r.cluster.Servers[i].Close(); err != nil {
			r.t.Error(err)
		}
		r.cluster.Servers[i] = nil
		time.Sleep(time.Second)

		r.cluster.RestartWith(i, historyService(), r.configure)
		if err := r.cluster.Servers[i].WaitReady(r.t.Context()); err != nil {
			r.t.Error(err)
		}
		time.Sleep(2 * time.Second)
	}
}
