package torture

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/connectraft/connect/client"
)

const (
	clientsPerNode = 3
	sessionUsers   = 2 // concurrent users of each session
	beaconUsers    = 4 // beacons for each slot
	watcherUsers   = 4 // watchers for each slot
	// pace is the least time between the starts of two operations of a client, which leaves processor
	// time for the faults.
	pace = 8 * time.Millisecond
	// watchPause is how long a watcher rests on average.
	watchPause = 25 * time.Millisecond
	// pauseRefused is how long a client rests after an operation that was refused.
	pauseRefused = 20 * time.Millisecond
	rotateEvery  = 3 * time.Second
)

// The client numbers of the first watcher and the first beacon.
const (
	watcherNumber = 1000
	beaconNumber  = 2000
)

// workload is the clients.
type workload struct {
	whole    context.Context // of the run, which may be ended early
	clock    clock
	keys     *keyspace
	findings *findings
	stop     context.CancelFunc
	clients  sync.WaitGroup
	shared   []*client.Client // of the binary protocol, the first for sessions
	newest   atomic.Int64     // see binarySession
}

// startWorkload starts the clients. Half of the ordinary ones use RESP and half use sessions of the
// binary protocol. Each slot also gets a pipeliner, watchers and beacons, and two repeaters resend old
// writes. Further clients use scripts and commands that wait.
func startWorkload(run context.Context, c *cluster, clk clock, keys *keyspace, built *instances, f *findings) (
	*workload, error,
) {
	ctx, cancel := context.WithCancel(context.Background())
	w := &workload{whole: run, clock: clk, keys: keys, findings: f, stop: cancel}
	if err := w.open(c.slots); err != nil {
		w.end()
		return nil, err
	}
	for i := range clientsPerNode * len(c.Nodes) {
		if i%2 == 0 {
			s := &respSession{nodes: c.slots, turn: i % len(c.Nodes)}
			w.clients.Go(func() { w.run(ctx, i*sessionUsers, s, anybody) })
		} else if err := w.startSession(ctx, i, w.shared[i/2%len(c.slots)]); err != nil {
			w.end()
			return nil, err
		}
	}
	for _, p := range c.slots {
		pl := &pipeliner{node: p, findings: f, random: rand.New(rand.NewPCG(uint64(p.number), 3))}
		w.clients.Go(func() { pl.run(ctx) })
		if err := w.startWatcher(ctx, p); err != nil {
			w.end()
			return nil, err
		}
	}
	built.start(ctx, &w.clients, c.slots, clk)
	for i := range repeaterCount {
		again := &repeater{number: i, slots: c.slots, turn: i, findings: f,
			random: rand.New(rand.NewPCG(uint64(i), 5))}
		w.clients.Go(func() { again.run(ctx) })
	}
	w.clients.Go(func() {
		for Sleep(ctx, rotateEvery) {
			keys.rotate()
		}
	})
	return w, nil
}

// startSession opens a session and starts its clients.
func (w *workload) startSession(ctx context.Context, number int, through *client.Client) error {
	opened, err := through.OpenSession(ctx)
	if err != nil {
		return fmt.Errorf("open a session: %w", err)
	}
	for i := range sessionUsers {
		s := &binarySession{run: w.whole, client: through, session: opened, newest: &w.newest,
			findings: w.findings, random: rand.New(rand.NewPCG(uint64(number), uint64(i)))}
		w.clients.Go(func() { w.run(ctx, number*sessionUsers+i, s, inSession) })
	}
	return nil
}

// startWatcher starts the watchers, which read, and the beacons of a slot. They share a client that
// starts every request at that slot, whichever node occupies it.
func (w *workload) startWatcher(ctx context.Context, p *process) error {
	near, err := client.Open(client.Options{Addresses: []string{p.Client}})
	if err != nil {
		return err
	}
	w.shared = append(w.shared, near)
	// A node that is cut off blocks the reads that need the other nodes. Those must not hold up the
	// other reads, so the levels are split among the watchers.
	watcherLevels := [watcherUsers][]level{{leased}, {leased}, {staleLevel, localLevel, atLeast},
		levels}
	for i := range watcherUsers {
		by := watching
		if i < 2 { // a client with a session asks the leader, and waits for it while it is cut off
			by = reading
		}
		s := &binarySession{run: w.whole, client: near, newest: &w.newest, findings: w.findings,
			levels: watcherLevels[i], random: rand.New(rand.NewPCG(uint64(p.number), uint64(6+i)))}
		w.clients.Go(func() { w.run(ctx, watcherNumber+watcherUsers*p.number+i, s, by) })
	}
	for i := range beaconUsers {
		s := &beacon{client: near, patience: time.Duration(1+i) * watchTimeout}
		w.clients.Go(func() { w.run(ctx, beaconNumber+beaconUsers*p.number+i, s, asBeacon) })
	}
	return nil
}

// open opens the shared clients, each with another node first.
func (w *workload) open(nodes []*process) error {
	for i := range nodes {
		var addresses []string
		for j := range nodes {
			addresses = append(addresses, nodes[(i+j)%len(nodes)].Client)
		}
		c, err := client.Open(client.Options{Addresses: addresses})
		if err != nil {
			return err
		}
		w.shared = append(w.shared, c)
	}
	return nil
}

// end stops the clients; operations under way run to their end.
func (w *workload) end() {
	w.stop()
	w.clients.Wait()
	for _, c := range w.shared {
		_ = c.Close()
	}
}

func (w *workload) run(ctx context.Context, number int, s session, by user) {
	defer s.close()
	for ctx.Err() == nil {
		begin := time.Now()
		k, o, ok := w.keys.begin(by)
		if !ok {
			Sleep(ctx, pace)
			continue
		}
		o.Client, o.Via = number, s.via()
		o = w.execute(s, o)
		w.keys.finish(k, o)
		if o.Outcome == notApplied {
			Sleep(ctx, pauseRefused)
		}
		if by >= watching {
			Sleep(ctx, rand.N(2*watchPause))
		}
		Sleep(ctx, pace-time.Since(begin))
	}
}

// execute runs an operation. It is not cancelled when the workload ends, so that its outcome is known.
func (w *workload) execute(s session, o operation) operation {
	words := []string{string(o.Kind), o.Key}
	if o.Kind == set {
		words = append(words, pad(o.Value))
	}
	o.Call = w.clock.now()
	r, outcome, detail := s.do(&o, words)
	o.Return = w.clock.now()
	o.Outcome, o.Detail = outcome, detail
	if outcome != applied {
		return o
	}
	if wrong := unexpected(o.Kind, r); wrong != "" {
		w.findings.violation("%s %s was answered with %s", o.Kind, o.Key, wrong)
	}
	if o.Kind != set {
		o.Value = nameOf(r.text, o.Key, w.findings)
	}
	return o
}

// nameOf returns the name of a value that was read, and records a violation if the value is corrupt.
func nameOf(stored, key string, f *findings) string {
	name, ok := unpad(stored)
	if !ok {
		f.violation("%s was answered with %d bytes that nobody wrote: %.60q", key, len(stored), stored)
	}
	return name
}

// unexpected describes an answer that the service does not give to this kind of operation.
func unexpected(k kind, r reply) string {
	_, err := strconv.ParseUint(r.text, 10, 63)
	switch {
	case r.failed != "":
		return "the error " + strconv.Quote(r.failed)
	case k == set && r.text != "OK", k == incr && err != nil:
		return strconv.Quote(r.text)
	}
	return ""
}
