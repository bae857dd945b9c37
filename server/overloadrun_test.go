package server_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/internal/test/resptest"
	"github.com/connectraft/connect/internal/test/servertest"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// This file runs the scenarios of overload_test.go on three nodes, in virtual time.

// loadRoute is how a caller reaches the group.
type loadRoute int

const (
	viaLeader loadRoute = iota
	viaFollower
	viaGoClient
	viaRedis
)

// writeLoad is a set of callers, and the results that they must get.
type writeLoad struct {
	via     loadRoute
	workers int           // callers in a closed loop
	rate    float64       // calls per second in an open loop
	batch   int           // simultaneous calls, every 15 s
	timeout time.Duration // 0 means the request timeout
	frees   bool          // the write is declared with Frees

	// If succeededMin is 0, every call must succeed. If it is negative, any number may fail.
	succeededMin, unknownMax int
}

// loadScenario runs loads, while ten holders renew leases. No lease may expire.
type loadScenario struct {
	loads  []writeLoad
	length time.Duration // 0 means a minute
	shards int
	lease  time.Duration // 0 means 15 s
	holder loadRoute
	// hasLimits applies the runbook's settings. Renewals are then rejected like other writes, so there are no leases.
	hasLimits bool
	// event, if set, is called 15 s after the start.
	event func(*loadRun)
}

type loadState struct {
	Leases  statemachine.Timers[string]
	Expired int
	Applied []int
}

// loadArgs are the arguments of all commands.
type loadArgs struct {
	Key              string
	Milliseconds, ID int
}

const (
	loadKey = "k"
	// loadCost is the time to apply one write.
	loadCost = 50 * time.Millisecond
)

// loadRun is one execution of a loadScenario.
type loadRun struct {
	loadScenario
	t                 *testing.T
	work, free, renew *statemachine.Command[*loadState, loadArgs, int]
	inspect           *statemachine.Command[*loadState, loadArgs, loadReport]

	cluster  *servertest.Cluster
	group    *node.Group // the leader's replica
	leader   *server.Server
	follower *server.Server
	remote   *client.Client
	lastID   atomic.Int64
}

type loadReport struct {
	Expired int
	Applied []int
}

// loadOutcomes holds the IDs of calls by their outcome.
type loadOutcomes struct {
	mu                           sync.Mutex
	succeeded, rejected, unknown []int
	firstError                   error
}

func (o *loadOutcomes) add(id int, err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	switch {
	case err == nil:
		o.succeeded = append(o.succeeded, id)
	case errors.Is(err, client.ErrUnknown), errors.Is(err, node.ErrUnknown):
		o.unknown = append(o.unknown, id)
	default:
		o.rejected = append(o.rejected, id)
	}
	o.firstError = cmp.Or(o.firstError, err)
}

func (o *loadOutcomes) String() string {
	return fmt.Sprintf("%d succeeded, %d rejected, %d unknown (first error: %v)",
		len(o.succeeded), len(o.rejected), len(o.unknown), o.firstError)
}

func (s loadScenario) run(t *testing.T) {
	s.length, s.lease = cmp.Or(s.length, time.Minute), cmp.Or(s.lease, 15*time.Second)
	nettest.Virtual(t, func(t *testing.T) {
		r := &loadRun{loadScenario: s, t: t}
		r.start()

		var renewals loadOutcomes
		var holders, callers sync.WaitGroup
		holding, release := context.WithCancel(t.Context())
		defer release()
		holder := r.caller(s.holder)
		if s.holder == viaGoClient { // replies on one connection keep their order, so a renewal would wait for the load's
			holder = r.cluster.Client(nettest.Dialer(t))
		}
		for id := 0; id < 10 && !s.hasLimits; id++ {
			holders.Go(func() {
				for ticks := time.Tick(s.lease / 3); holding.Err() == nil; <-ticks {
					_, err := r.renew.Call(t.Context(), holder, loadArgs{Key: loadKey, ID: id})
					renewals.add(id, err)
				}
			})
			time.Sleep(s.lease / 30)
		}

		outcomes := make([]loadOutcomes, len(s.loads))
		for i, l := range s.loads {
			callers.Go(func() { r.generate(l, &outcomes[i]) })
		}
		if s.event != nil {
			time.Sleep(15 * time.Second)
			s.event(r)
		}
		callers.Wait()

		report := r.read(0)
		release()
		holders.Wait()
		if renewals.firstError != nil || report.Expired > 0 {
			t.Errorf("%d leases expired, want 0; renewals: %v", report.Expired, &renewals)
		}
		for i, l := range s.loads {
			l.check(t, &outcomes[i], report.Applied)
		}
	})
}

func (r *loadRun) service() server.Service {
	apply := func(s *loadState, _ statemachine.Meta, a loadArgs) (int, error) {
		time.Sleep(time.Duration(a.Milliseconds) * time.Millisecond)
		s.Applied = append(s.Applied, a.ID)
		return 0, nil
	}
	r.work, r.free = statemachine.Write("work", apply).Key("Key"), statemachine.Write("free", apply).Key("Key").Frees()
	r.renew = statemachine.Write("renew", func(s *loadState, m statemachine.Meta, a loadArgs) (int, error) {
		s.Leases.Set(fmt.Sprint(a.ID), m.Time.Add(r.lease))
		return 0, nil
	}).Key("Key").Frees()
	r.inspect = statemachine.Read("inspect", func(s *loadState, a loadArgs) (loadReport, error) {
		time.Sleep(time.Duration(a.Milliseconds) * time.Millisecond)
		return loadReport{s.Expired, slices.Clone(s.Applied)}, nil
	}).Key("Key")
	expire := statemachine.Timer("expire", func(s *loadState) *statemachine.Timers[string] { return &s.Leases },
		func(s *loadState, _ statemachine.Meta, _ string) { s.Expired++ })

	// There is no grace period, which would hide late renewals.
	return server.Typed(func() *loadState { return new(loadState) }, r.work, r.free, r.renew, r.inspect, expire)
}

// start starts the cluster, and finds the leader of loadKey's group.
func (r *loadRun) start() {
	t := r.t
	c := servertest.Start(t, r.service(), 3, func(c *config.Config) {
		c.Shards.Count = r.shards
		if r.hasLimits {
			c.Limits.InflightCommands, c.Limits.InflightWait = 20, 10*time.Millisecond
		}
	})
	if r.shards > 0 {
		time.Sleep(12 * time.Second) // the leaders of the shards have settled
	}
	r.cluster, r.remote = c, c.Client(nettest.Dialer(t))
	for range 50 {
		if _, err := r.work.Call(t.Context(), r.remote, loadArgs{Key: loadKey}); err != nil {
			t.Fatal(err)
		}
	}

	busiest := slices.MaxFunc(c.Servers[0].Node().Groups(), func(a, b *node.Group) int {
		return cmp.Compare(a.Status().Commit, b.Status().Commit)
	})
	i := busiest.Leader() - 1
	r.leader, r.follower = c.Servers[i], c.Servers[(i+1)%3]
	r.group = r.leader.Node().Group(busiest.ID())
}

func (r *loadRun) caller(via loadRoute) statemachine.Caller {
	return map[loadRoute]statemachine.Caller{viaLeader: r.leader, viaFollower: r.follower, viaGoClient: r.remote}[via]
}

// read returns the state. It pauses the leader's apply stage for the given time.
func (r *loadRun) read(pause time.Duration) loadReport {
	ctx, cancel := context.WithTimeout(r.t.Context(), time.Minute)
	defer cancel()
	report, err := r.inspect.Call(ctx, r.leader, loadArgs{Key: loadKey, Milliseconds: int(pause.Milliseconds())})
	if err != nil {
		r.t.Error(err)
	}
	return report
}

// generate runs a load, and waits for its calls.
func (r *loadRun) generate(l writeLoad, outcomes *loadOutcomes) {
	var callers sync.WaitGroup
	defer callers.Wait()
	end, random := time.Now().Add(r.length), rand.New(rand.NewPCG(1, 1))
	call := func() {
		id := int(r.lastID.Add(1))
		outcomes.add(id, r.write(l, id))
	}

	for range l.workers {
		callers.Go(func() {
			for ; time.Now().Before(end); time.Sleep(time.Millisecond) {
				call()
			}
		})
		time.Sleep(loadCost)
	}
	for l.batch > 0 && time.Now().Before(end) {
		for range l.batch {
			callers.Go(call)
		}
		time.Sleep(15 * time.Second)
	}
	for l.rate > 0 && time.Now().Before(end) {
		callers.Go(call)
		time.Sleep(time.Duration((0.5 + random.Float64()) / l.rate * float64(time.Second)))
	}
}

func (r *loadRun) write(l writeLoad, id int) error {
	args := loadArgs{loadKey, int(loadCost.Milliseconds()), id}
	if l.via == viaRedis {
		return r.writeOverRedis(args)
	}

	ctx := r.t.Context()
	if l.timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, l.timeout)
		defer cancel()
	}
	command := r.work
	if l.frees {
		command = r.free
	}
	_, err := command.Call(ctx, r.caller(l.via), args)
	return err
}

// writeOverRedis sends a write to the leader on a new connection. Any error but OVERLOADED counts as an unknown outcome.
func (r *loadRun) writeOverRedis(args loadArgs) error {
	conn, err := nettest.Dial(r.t, r.leader.ClientAddr().String())
	if err != nil {
		return err
	}
	defer conn.Close()

	reply, err := resptest.New(conn).Do(fmt.Sprintf("work %s %d %d", args.Key, args.Milliseconds, args.ID), time.Minute)
	switch {
	case reply == ":0":
		return nil
	case strings.HasPrefix(reply, "-OVERLOADED "):
		return node.ErrOverloaded
	}
	return fmt.Errorf("%w: reply %q, error %v", node.ErrUnknown, reply, err)
}

// check compares the outcomes of a load with its bounds, and with the IDs of the applied writes.
func (l writeLoad) check(t *testing.T, o *loadOutcomes, applied []int) {
	t.Log(o)
	switch {
	case l.succeededMin == 0 && o.firstError != nil:
		t.Errorf("load %+v: want no errors", l)
	case l.succeededMin > 0 && (len(o.succeeded) < l.succeededMin || len(o.unknown) > l.unknownMax):
		t.Errorf("load %+v: too few successful writes, or too many unknown outcomes", l)
	}

	times := map[int]int{}
	for _, id := range applied {
		times[id]++
	}
	for want, ids := range [][]int{o.rejected, o.succeeded} {
		if i := slices.IndexFunc(ids, func(id int) bool { return times[id] != want }); i >= 0 {
			t.Errorf("write %d was applied %d times, want %d", ids[i], times[ids[i]], want)
		}
	}
}
