package replica_test

import (
	"math/rand/v2"
	"slices"
	"sort"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/raft/replica"
)

// paceLoad describes clients of a leader, and the delays that they meet.
type paceLoad struct {
	// fsync is the time of an append. roundTrip applies both between the members and to the clients.
	fsync, roundTrip time.Duration
	// writers is the number of closed-loop clients. If it is 0, commands arrive independently, every interval on average.
	writers  int
	interval time.Duration
	// burst, if set, returns how many commands a writer sends at once in the given round.
	burst func(round int) int
	// bytes is the size of a command. perByte is the time per byte, both of the disks and of the link that all clients share.
	bytes   int
	perByte time.Duration
	// hasCoarseTimers rounds timers up to a millisecond, as in an idle Go process.
	hasCoarseTimers bool
}

// paceRun runs a paceLoad on three cores in virtual time. It is deterministic.
type paceRun struct {
	paceLoad
	*cluster
	gathers bool
	random  *rand.Rand
	events  []timedEvent
	// busyUntil is when each member's disk is free. Index 0 is the clients' link.
	busyUntil [4]int64

	requests int
	total    time.Duration
}

type timedEvent struct {
	at int64
	do func()
}

type timedCommand struct {
	command
	onApplied func()
}

// meanLatency returns the mean latency of the first requests. Unless gathers is set, the leader never waits for clients.
func (l paceLoad) meanLatency(t *testing.T, requests int, gathers bool) time.Duration {
	r := &paceRun{paceLoad: l, cluster: newCluster(t), gathers: gathers, random: rand.New(rand.NewPCG(1, 2))}
	r.configure = func(c *replica.Config) { c.AppendsAhead, c.EntryBytes, c.InflightBytes = 1, 1<<20, 64<<20 }
	for id := range r.cores {
		r.begin(id, 1, 2, 3)
	}
	r.elect(1)

	for i := range l.writers {
		r.after(time.Duration(i)*l.fsync/3, func() { r.closedLoop(0) })
	}
	if l.writers == 0 {
		r.openLoop()
	}

	for r.requests < requests {
		if len(r.events) == 0 {
			t.Fatal("commands are held without a timer")
		}
		next := r.events[0]
		r.events, r.mono = r.events[1:], next.at
		next.do()
		for id := range uint64(3) {
			r.process(id + 1)
		}
	}
	return r.total / time.Duration(r.requests)
}

func (r *paceRun) after(d time.Duration, do func()) {
	at := r.mono + int64(d)
	i := sort.Search(len(r.events), func(i int) bool { return r.events[i].at > at })
	r.events = slices.Insert(r.events, i, timedEvent{at, do})
}

// occupy queues work for a disk or the link, and returns the time until it is done.
func (r *paceRun) occupy(resource uint64, d time.Duration) time.Duration {
	r.busyUntil[resource] = max(r.busyUntil[resource], r.mono) + int64(d)
	return time.Duration(r.busyUntil[resource] - r.mono)
}

func (r *paceRun) closedLoop(round int) {
	count := 1
	if r.burst != nil {
		count = r.burst(round)
	}
	r.request(count, func() { r.closedLoop(round + 1) })
}

func (r *paceRun) openLoop() {
	r.request(1, func() {})
	r.after(time.Duration(r.random.ExpFloat64()*float64(r.interval)), r.openLoop)
}

// request sends count commands, and calls then when the response to the last one has arrived.
func (r *paceRun) request(count int, then func()) {
	start := r.mono
	last := &timedCommand{command{data: strings.Repeat("x", r.bytes+1)}, func() {
		r.requests++
		r.total += time.Duration(r.mono - start)
		then()
	}}
	var proposals []replica.Proposal
	for range count - 1 {
		proposals = append(proposals, &timedCommand{last.command, func() {}})
	}

	transfer := r.occupy(0, time.Duration(count*r.bytes)*r.perByte)
	r.after(transfer+r.roundTrip/2, func() { r.cores[1].Propose(append(proposals, last)) })
}

// process handles the Readys of a core.
func (r *paceRun) process(id uint64) {
	core := r.cores[id]
	for r.gather(core); core.HasReady(); r.gather(core) {
		rd := core.Ready(r.mono, r.mono)
		r.deliver(id, rd.Messages)
		if rd.Append != nil {
			r.write(id, rd.Append)
		}
		if rd.Apply != nil {
			r.respond(id, rd.Apply)
		}
	}
}

func (r *paceRun) gather(core *replica.Replica) {
	if !r.gathers || !core.IsGathering() {
		return
	}

	wait := core.Gather(r.mono)
	if r.hasCoarseTimers {
		wait = (wait + time.Millisecond - 1).Truncate(time.Millisecond)
	}
	if wait > 0 {
		r.after(wait, func() {})
	}
}

func (r *paceRun) deliver(from uint64, messages []*pb.Message) {
	for _, m := range messages {
		if m.GetTo() == from {
			r.cores[from].Ack(m)
		} else {
			r.after(r.roundTrip/2, func() { must(r.t, r.cores[m.GetTo()].Step(from, m)) })
		}
	}
}

func (r *paceRun) write(id uint64, a *replica.Append) {
	var cost time.Duration
	if a.Sync {
		cost = r.fsync
	}
	for _, e := range a.Entries {
		cost += time.Duration(len(e.GetData())) * r.perByte
	}

	r.after(r.occupy(id, cost), func() {
		r.persist(id, a)
		r.deliver(id, a.Responses)
		if len(a.Entries) > 0 {
			r.cores[id].Appended(r.mono)
		}
	})
}

func (r *paceRun) respond(id uint64, a *replica.Apply) {
	r.deliver(id, a.Done)
	r.cores[id].Applied(r.mono)
	for _, batch := range a.Batches {
		for _, p := range batch.Proposals {
			r.after(r.roundTrip/2, p.(*timedCommand).onApplied)
		}
	}
}

func TestReturningWritersNeedOneCommit(t *testing.T) {
	for _, fsync := range []time.Duration{time.Millisecond, 5 * time.Millisecond} {
		for _, writers := range []int{1, 4, 16} {
			load := paceLoad{fsync: fsync, roundTrip: 500 * time.Microsecond, writers: writers}
			got, ideal := load.meanLatency(t, 500*writers, true), fsync+2*load.roundTrip
			if got > ideal*105/100 {
				t.Errorf("fsync %v, %d writers: mean latency = %v, want about %v", fsync, writers, got, ideal)
			}
		}
	}
}

func TestGatheringDoesNotSlowOtherLoads(t *testing.T) {
	const us, ms = time.Microsecond, time.Millisecond
	uneven := func(round int) int { return 1 + min(round%5, 1) }
	for name, load := range map[string]paceLoad{
		"uneven bursts, coarse timers": {fsync: 100 * us, roundTrip: 50 * us, writers: 1, burst: uneven, hasCoarseTimers: true},
		"commands of 100 KB":           {fsync: 500 * us, roundTrip: 100 * us, writers: 8, bytes: 100_000, perByte: 2},
		"commands of 300 KB":           {fsync: ms, roundTrip: 100 * us, writers: 8, bytes: 300_000, perByte: 2},
		"light open loop":              {fsync: ms, roundTrip: 500 * us, interval: 5 * ms, hasCoarseTimers: true},
		"medium open loop":             {fsync: ms, roundTrip: 500 * us, interval: 1500 * us, hasCoarseTimers: true},
		"heavy open loop":              {fsync: ms, roundTrip: 500 * us, interval: 200 * us, hasCoarseTimers: true},
	} {
		t.Run(name, func(t *testing.T) {
			requests, lossPercent := 2000, 5 // occasional waits test whether the clients return
			if load.bytes > 0 {
				requests, lossPercent = 100, 0
			}

			with, without := load.meanLatency(t, requests, true), load.meanLatency(t, requests, false)
			t.Logf("mean latency = %v, and %v without gathering", with, without)
			if with > without*time.Duration(100+lossPercent)/100 {
				t.Errorf("want a loss of at most %d %%", lossPercent)
			}
		})
	}
}
