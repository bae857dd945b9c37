package node_test

import (
	"fmt"
	"log/slog"
	"sync"
	"testing"
	"time"

	"github.com/connectraft/connect/node"
)

// failoverTick is the default tick. A faster failover cannot have waited for a timer.
const failoverTick = 100 * time.Millisecond

// newFailoverCluster returns a cluster whose nodes are past the startup period in which they withhold votes.
func newFailoverCluster(t *testing.T, size int, change func(*node.Options)) *testCluster {
	c := newTestCluster(t, 0, func(o *node.Options) {
		withMachines(o)
		o.Tick, o.SegmentBytes = failoverTick, 1<<20
		for id := range uint64(size) {
			o.Members = append(o.Members, node.Member{ID: id + 1, Address: network.Address()})
		}
		change(o)
	})
	c.logTo = slog.DiscardHandler
	for id := range uint64(size) {
		c.start(id + 1)
	}
	c.ready()
	time.Sleep(2 * time.Second)
	return c
}

// timeUntilWrite retries a write until it succeeds, and returns the time since start. Early attempts may be sent to the dead leader.
func timeUntilWrite(t *testing.T, g *node.Group, start time.Time) time.Duration {
	ctx := background(t)
	for ctx.Err() == nil {
		if _, err := g.Propose(ctx, number(1)); err == nil {
			break
		}
		time.Sleep(time.Millisecond)
	}
	return time.Since(start)
}

func TestAllGroupsFailOverWithinATick(t *testing.T) {
	for _, size := range []int{3, 5} {
		t.Run(fmt.Sprint(size, " nodes"), virtually(func(t *testing.T) {
			c := newFailoverCluster(t, size, func(*node.Options) {})
			var wg sync.WaitGroup
			for id := range uint64(30) {
				wg.Go(func() {
					if err := c.nodes[1].CreateGroup(background(t), id+2); err != nil {
						t.Error(err)
					}
				})
			}
			wg.Wait()
			time.Sleep(8 * time.Second) // the groups quiesce
			victim := c.leader()
			survivor, start := c.nodes[victim%uint64(size)+1], time.Now()
			terms := map[uint64]uint64{}
			for _, g := range survivor.Groups() {
				if s := g.Status(); s.Leader == victim {
					terms[g.ID()] = s.Term
				}
			}
			c.stop(victim)
			for id, term := range terms {
				g := survivor.Group(id)
				wg.Go(func() {
					if took, now := timeUntilWrite(t, g, start), g.Status().Term; took >= failoverTick || now != term+1 {
						t.Errorf("group %d: first write took %v, term %d -> %d; want one election within a tick", id, took, term, now)
					}
				})
				wg.Go(func() {
					if _, err := g.Read(background(t), nil, node.Linearizable); err != nil || time.Since(start) >= failoverTick {
						t.Errorf("group %d: the first read returned %v after %v", id, err, time.Since(start))
					}
				})
			}
			wg.Wait()
		}))
	}
}

// A restarted node withholds its votes, so a candidate that waited for it would wait until its next tick.
func TestFailoverDoesNotWaitForARestartedNode(t *testing.T) {
	for offset := range uint64(4) { // one of the followers outranks the others
		t.Run(fmt.Sprint("follower ", offset), virtually(func(t *testing.T) {
			c := newFailoverCluster(t, 5, func(*node.Options) {})
			leader := c.leader()
			restarted, survivor := (leader+offset)%5+1, (leader+(offset+1)%4)%5+1
			c.stop(restarted)
			c.start(restarted)
			time.Sleep(4 * failoverTick)

			start := time.Now()
			c.stop(leader)
			if took := timeUntilWrite(t, c.groups[survivor], start); took >= failoverTick/2 {
				t.Errorf("first write took %v, want less than half a tick", took)
			}
		}))
	}
}

func TestFastFailoverConditions(t *testing.T) {
	for name, test := range map[string]struct {
		level              node.ReadLevel
		isDisabled, isFast bool
	}{
		"after a linearizable read": {level: node.Linearizable, isFast: true},
		"after a lease read":        {level: node.Lease},
		"disabled":                  {level: node.Linearizable, isDisabled: true},
	} {
		t.Run(name, virtually(func(t *testing.T) {
			c := newFailoverCluster(t, 3, func(o *node.Options) { o.DisableFastFailover = test.isDisabled })
			leader, follower := c.leader(), c.follower()
			c.add(leader, 1)
			if _, err := c.groups[leader].Read(background(t), nil, test.level); err != nil {
				t.Fatal(err)
			}
			start := time.Now()
			c.stop(leader)
			took := timeUntilWrite(t, c.groups[follower], start)
			if test.isFast && took >= failoverTick {
				t.Errorf("first write took %v, want less than a tick", took)
			} else if !test.isFast && took < 8*failoverTick {
				t.Errorf("first write took %v, want at least 8 ticks", took)
			}
		}))
	}
}

// interrupt closes all connections through the proxies of a node. For the duration of the outage, the proxies also close each new
// connection after accepting it.
func (c *linkedCluster) interrupt(id uint64, outage time.Duration) {
	set := func(isDown bool) {
		for ends, k := range c.links {
			if ends[0] == id || ends[1] == id {
				k.SetBlocked(isDown)
			}
		}
	}
	set(true)
	time.Sleep(outage)
	set(false)
}

// newProxiedCluster returns three nodes that connect through proxies, and the status of their leader.
func newProxiedCluster(t *testing.T) (*linkedCluster, node.Status) {
	c := newLinkedCluster(t, 1, failoverTick)
	timeUntilWrite(t, c.nodes[1].Group(1), time.Now())
	time.Sleep(2 * time.Second)
	return c, c.nodes[1].Group(1).Status()
}

func TestFailoverBehindAProxy(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, before := newProxiedCluster(t)
		start := time.Now()
		if err := c.nodes[before.Leader].Close(); err != nil {
			t.Fatal(err)
		}
		if took := timeUntilWrite(t, c.nodes[before.Leader%3+1].Group(1), start); took >= failoverTick {
			t.Errorf("first write took %v, want less than a tick", took)
		}
	})
}

func TestSpuriousElections(t *testing.T) {
	for name, test := range map[string]struct {
		outage    time.Duration
		elections uint64
	}{"connection resets": {0, 0}, "repeated proxy outages": {300 * time.Millisecond, 1}} {
		t.Run(name, virtually(func(t *testing.T) {
			c, before := newProxiedCluster(t)
			g := c.nodes[before.Leader].Group(1)
			var elections uint64
			for range 8 {
				c.within("the node leads again", func() bool { return g.TransferLeadership(background(t), before.Leader) == nil })
				term := g.Status().Term
				c.interrupt(before.Leader, test.outage)
				time.Sleep(3 * time.Second)
				elections += g.Status().Term - term
			}
			if elections != test.elections {
				t.Errorf("%d elections, want %d", elections, test.elections)
			}
		}))
	}
}
