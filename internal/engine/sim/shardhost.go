package sim

import (
	"slices"
	"time"

	"github.com/connectraft/connect/internal/engine/cluster/shards"
	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/engine/raft/drive"
	"github.com/connectraft/connect/internal/engine/shard"
)

// This file executes the requests of shards.Replicas, as node/shardreplicas.go does. While a process does not run a shard, its
// element of process.groups is a placeholder that never starts, and that package drive cannot see.

var _ shards.Host = (*process)(nil)

// openShards creates the dispatchers and the shard manager of a process.
func (p *process) openShards() {
	p.shards = shards.NewManager(p.node, p, shards.Hooks{})
	p.node.ShardManager = p.shards
	for _, id := range shard.Groups(p.node.Shards.Count) {
		g := &group{p: p, w: p.w, id: id}
		shared := &drive.Group{ID: id, Node: p.node, Logger: p.w.logger(p.h.id, id), Events: g, Limiter: g}
		g.drive = drive.NewDispatcher(shared, p.loop, p.Group)
		p.dispatchers = append(p.dispatchers, g)
	}
}

// clientGroup returns the group that accepts clients' calls, like ClientGroup in package node.
func (p *process) clientGroup(id uint64) *group {
	if p.node.IsShard(id) {
		return p.dispatchers[id-shard.FirstGroup]
	}
	return p.group(id)
}

func (p *process) Contents() drive.Contents { return dataDirectory{p}.Contents() }

func (p *process) stepShards() {
	if progressed := p.shards.Replicas.Step(); progressed {
		p.afterDiskDelay(p.stepShards)
	}
}

func (p *process) afterDiskDelay(do func()) {
	p.after(p.w.between(p.w.plan.config.diskMin, p.w.plan.config.diskMax), do)
}

// StartShard replaces the placeholder with a new group.
func (p *process) StartShard(created apply.CreatedGroup, done func(error)) {
	p.w.stats.reached.add(evictionAborted, p.group(created.ID).awaitsDeletion)
	g := newGroup(p, created.ID)
	g.note("start shard")
	g.isAbsent, g.drive.CreatedAtRuntime, g.drive.InitialMembers = false, true, initialVoters(created)
	p.groups[g.id-1] = g
	err := g.start()
	if err != nil {
		p.h.checkOpenError(err)
		p.groups[g.id-1] = newGroup(p, g.id)
	} else if g.drive.DeferredStart.Load() != nil {
		g.stepStartupAfter(0)
	}
	done(err)
}

func initialVoters(created apply.CreatedGroup) (ids []uint64) {
	for _, m := range created.InitialMembers {
		ids = append(ids, m.ID)
	}
	return ids
}

// StopShard halts a group. It sometimes delays this for long enough that the replica becomes a member again.
func (p *process) StopShard(id uint64, done func(error)) {
	g, delay := p.group(id), time.Duration(0)
	if r := p.w.rng.operator; !p.w.healed && r.IntN(4) == 0 {
		delay = p.w.between(0, 4*p.w.plan.config.electionTime())
		p.w.cancelDecommission(p.h)
		p.w.runRivalPlanner(p.w.oracle.group(id), p.id, delay, r)
		p.h.dropGossip(choose(r, 0, 2*delay))
	}
	p.after(delay, func() {
		g.note("stop shard")
		g.noteStop()
		g.isAbsent = true
		g.drive.HaltForEviction()
		g.Post(drive.Event{Kind: drive.EventLeave, OnLeft: func() { p.after(0, func() { g.finishStop(done) }) }})
		p.mayCrashAt(crashWhileStopping)
	})
}

// finishStop waits for the apply stage of a group that has left the event loop, and then replaces the group with a placeholder.
func (g *group) finishStop(done func(error)) {
	p := g.p
	if g.due || g.coroutine != nil || g.backgroundJobs > 0 {
		p.afterDiskDelay(func() { g.finishStop(done) })
		return
	}
	g.drive.Applier.Close()
	p.peerFilter.Forget(g.id)
	p.groups[g.id-1] = newGroup(p, g.id)
	p.group(g.id).awaitsDeletion = true
	done(nil)
	p.mayCrashAt(crashAfterStop)
}

// DeleteShard deletes the on-disk state, and then the snapshots.
func (p *process) DeleteShard(id uint64, done func(error)) {
	g, h := p.group(id), p.h
	g.note("delete shard")
	g.checkEviction()
	p.w.stats.reached.add(replicaEvicted, !h.evicted[id])
	h.evicted[id], g.awaitsDeletion = true, false
	p.mayCrashAt(crashAfterTombstone)
	p.afterDiskDelay(func() {
		delete(h.states, id)
		p.mayCrashAt(crashWhileDeleting)
		p.afterDiskDelay(func() {
			h.snaps.all = slices.DeleteFunc(h.snaps.all, func(s *snapshot) bool { return s.Group == id })
			done(nil)
			p.mayCrashAt(crashBeforeCompaction)
		})
	})
}

// mayCrashAt sometimes crashes the process after the current event, and reports whether it will. Random faults rarely hit the
// steps of an eviction.
func (p *process) mayCrashAt(step situation) bool {
	r := p.w.rng.disk
	if !p.w.plan.config.crashesInEviction || p.w.healed || r.IntN(16) > 0 {
		return false
	}
	p.w.stats.reached.add(step, true)
	p.after(0, func() {
		p.h.crash(r.IntN(2) == 0)
		p.h.start(p.w.between(0, 100*time.Millisecond))
	})
	return true
}
