package historytest

import (
	"context"
	"sync"
	"time"

	"github.com/connectraft/connect/internal/engine/shard"
	"github.com/connectraft/connect/internal/test/memnet"
)

// fault is one injection, aimed at the leader of a group.
type fault struct {
	*run
	group    uint64
	leader   int
	duration time.Duration
	// bits has a random quarter of its bits set.
	bits uint64
}

// faults lists the faults. Each lasts for a random time up to longest, so it may end before or after the cluster has reacted.
var faults = []struct {
	name    string
	longest time.Duration
	inject  func(fault)
}{
	{"leader is partitioned from its peers", 4 * time.Second, func(f fault) {
		f.lose(func(p memnet.Packet) bool { return p.Involves(f.leaderID()) && p.IsPeer() })
	}},
	{"leader is unreachable", 3 * time.Second, func(f fault) {
		f.lose(func(p memnet.Packet) bool { return p.Involves(f.leaderID()) })
	}},
	{"leader cannot send", 3 * time.Second, func(f fault) {
		f.lose(func(p memnet.Packet) bool { return p.From == f.leaderID() })
	}},
	{"leader receives only from clients", 4 * time.Second, func(f fault) {
		f.lose(func(p memnet.Packet) bool { return p.To == f.leaderID() && p.From != memnet.ClientHost })
	}},
	{"leader's large packets are dropped", 12 * time.Second, func(f fault) {
		f.lose(func(p memnet.Packet) bool { return p.From == f.leaderID() && p.IsLarge() })
	}},
	{"random links fail in one direction", 3 * time.Second, func(f fault) {
		f.lose(func(p memnet.Packet) bool { return f.selects(8*p.From + p.To) })
	}},
	{"random connections stall during transfers", 3 * time.Second, fault.stallConnections},
	{"clients cannot reach the leader", 6 * time.Second, fault.cutClientPath},
	{"Apply is slow", 6 * time.Second, fault.slowDownApply},
	{"writes overload the cluster", 2 * time.Second, fault.overload},
	{"leader restarts", 3 * time.Second, func(f fault) {
		f.cluster.Kill(f.leader)
		time.Sleep(f.duration)
		f.startNode(f.leader)
	}},
}

// injectFaults injects each fault once, in random order. The cluster may still be recovering from the previous one.
func (r *run) injectFaults() {
	start := time.Now()
	time.Sleep(time.Second) // every kind of operation succeeds first
	for _, i := range r.random.Perm(len(faults)) {
		time.Sleep(r.upTo(time.Second))
		f := fault{run: r, group: 1, duration: r.upTo(faults[i].longest), bits: r.random.Uint64()}
		f.bits &= r.random.Uint64()
		if r.shards > 0 {
			f.group = shard.FirstGroup + uint64(r.random.IntN(r.shards))
		}
		f.leader = r.awaitLeader(f.group)
		r.t.Logf("at %.1f s for %.1f s: %s; node %d leads group %d", time.Since(start).Seconds(), f.duration.Seconds(), faults[i].name,
			f.leader+1, f.group)
		faults[i].inject(f)
	}
}

// awaitLeader returns the node that leads a group in the highest term.
func (r *run) awaitLeader(group uint64) (leader int) {
	var term uint64
	for start := time.Now(); term == 0; time.Sleep(10 * time.Millisecond) {
		if time.Since(start) > time.Minute {
			r.t.Fatalf("group %d has no leader", group)
		}
		for i, s := range r.cluster.Servers {
			if g := s.Node().Group(group); g != nil && g.Status().Role == "leader" && g.Status().Term > term {
				leader, term = i, g.Status().Term
			}
		}
	}
	return leader
}

func (f fault) leaderID() uint64 { return f.cluster.Members[f.leader].ID }

func (f fault) selects(n uint64) bool { return f.bits>>(n%64)&1 == 1 }

// lose drops packets for the duration of the fault. The leader accepts WhileLeader writes before it detects the loss.
func (f fault) lose(isDropped func(memnet.Packet) bool) {
	f.network.Drop(isDropped)
	for kind := range leaderWrites {
		for range 3 {
			f.load.Go(func() { f.writeAsLeader(f.leader, kind) })
		}
	}

	time.Sleep(f.duration)
	f.network.Drop(nil)
}

// stallConnections delays requests and messages until the leader has lost and regained its role.
func (f fault) stallConnections() {
	f.network.Drop(func(p memnet.Packet) bool { return f.selects(p.Connection) })
	defer f.network.Drop(nil)
	time.Sleep(300 * time.Millisecond)
	f.transferTo(f.random.IntN(len(f.nodes)))
	time.Sleep(500 * time.Millisecond)
	f.transferTo(f.leader)
	time.Sleep(f.duration)
}

// cutClientPath drops all packets between clients and the leader. It also sends a write that is large enough to keep the silent
// connection open, so that the client hedges the write. The first copy arrives after the fault.
func (f fault) cutClientPath() {
	c, key := f.newClient(), randomKey()
	f.call(c, key, 0, requestTimeout)
	time.Sleep(300 * time.Millisecond) // the client identifies the leader
	f.network.Drop(func(p memnet.Packet) bool { return p.Involves(f.leaderID()) && p.Involves(memnet.ClientHost) })
	defer f.network.Drop(nil)
	end := time.After(f.duration)
	f.call(c, key, 700<<10, f.duration)
	<-end
}

// slowDownApply gives the leader and a random node a backlog, and then transfers leadership to that node.
func (f fault) slowDownApply() {
	other := f.random.IntN(len(f.nodes))
	for _, i := range []int{f.leader, other} {
		f.nodes[i].isSlow.Store(true)
		defer f.nodes[i].isSlow.Store(false)
	}
	time.Sleep(f.duration / 2)
	f.transferTo(other)
	time.Sleep(f.duration / 2)
}

// overload slows down Apply on all nodes, and sends pipelines through each. It continues for a while after the first
// rejection, so that the leader admits some writes of a pipeline and rejects others.
func (f fault) overload() {
	var load sync.WaitGroup
	defer load.Wait()
	for i := range f.nodes {
		f.nodes[i].isSlow.Store(true)
		defer f.nodes[i].isSlow.Store(false)
	}

	key := randomKey()
	sendPipelines := func() { // takes one second
		for i, s := range f.cluster.Servers {
			load.Go(func() { f.redisPipeline(f.cluster.Members[i].Client, pipeline{key, 12, 0}) })
			if f.shards == 0 {
				load.Go(func() { f.groupPipeline(s, pipeline{key, 12, 150 * time.Millisecond}) })
			}
			time.Sleep(time.Second / time.Duration(len(f.nodes)))
		}
	}

	before := f.history.overloaded.Load()
	for start := time.Now(); f.history.overloaded.Load() == before; {
		if time.Since(start) > time.Minute {
			f.t.Fatal("no write was rejected during a minute of overload")
		}
		sendPipelines()
	}
	for start := time.Now(); time.Since(start) < 2*time.Second+f.duration; {
		sendPipelines()
	}
}

func (f fault) transferTo(i int) {
	ctx, cancel := context.WithTimeout(f.t.Context(), time.Second)
	defer cancel()
	if g := f.cluster.Servers[i].Node().Group(f.group); g != nil {
		_ = g.TransferLeadership(ctx, f.cluster.Members[i].ID) // it may fail because of the fault
	}
}
