package sim

import (
	"math/rand/v2"
	"slices"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/cluster/membership"
	"github.com/connectraft/connect/internal/engine/cluster/placement"
	"github.com/connectraft/connect/internal/engine/raft/apply"
)

// The operator of a sharded cluster changes only group 1. It adds, decommissions and removes nodes, and the planner moves the shards.

func (w *world) isSharded() bool { return w.plan.config.shards.Count > 0 }

// shards returns the oracles of the shards of a sharded cluster.
func (w *world) shards() []*groupOracle { return w.oracle.groups[1:] }

func (o *groupOracle) isShard() bool { return o.w.isSharded() && o.id != apply.FirstGroup }

// catalog returns the committed catalog.
func (w *world) catalog() *apply.Catalog { return w.oracle.group(apply.FirstGroup).stage.Catalog() }

// resize adds a host to group 1, or decommissions it. Most decommissions are canceled later, so that shards return to a node that
// has evicted them.
func (w *world) resize(f fault, h *host, r *rand.Rand) {
	first := w.oracle.group(apply.FirstGroup)
	switch {
	case h.lost:
	case !first.used[h.id]:
		h.isLeaving = false
		h.resizeRun = w.startChange(first, membership.Change{Add: []apply.Member{h.asMember()}}, r)
	default:
		h.isLeaving = h.isLeaving || r.IntN(4) == 0
		w.decommission(h, true)
		w.after(f.lasts+4*w.plan.config.electionTime(), func() { w.cancelDecommission(h) })
	}
}

func (w *world) cancelDecommission(h *host) {
	if !h.isLeaving && !w.healed {
		w.decommission(h, false)
	}
}

// decommission proposes to set or clear a host's decommissioning mark. The proposal may fail.
func (w *world) decommission(h *host, on bool) {
	if g := w.someGroup(apply.FirstGroup, w.rng.operator); g != nil {
		h.note("decommission", boolWord(on))
		g.submitSystem(apply.Decommission(h.id, on), func(error) {})
	}
}

// continueResizes removes the leaving nodes, and resumes interrupted additions. It repeats until the faults end.
func (w *world) continueResizes() {
	if w.healed {
		return
	}
	first := w.oracle.group(apply.FirstGroup)
	for _, h := range w.hosts {
		switch role, _ := h.roleIn(first.now().state); {
		case role == nonMember || h.resizeRun.isRunning():
		case h.isLeaving:
			h.resizeRun = w.startChange(first, membership.Change{Remove: []uint64{h.id}}, w.rng.changer)
		case role == learner:
			h.resizeRun = w.startChange(first, membership.Change{Promote: []uint64{h.id}}, w.rng.changer)
		}
	}
	w.after(w.plan.config.electionTime(), w.continueResizes)
}

// dropGossip makes the host's shard map stale for a while.
func (h *host) dropGossip(d time.Duration) { h.dropsGossipUntil = h.w.now + int64(d) }

// mayStallFollowers sometimes stalls the disks of a shard's followers when a move is committed, so that only the leader can apply it.
func (o *groupOracle) mayStallFollowers() {
	w := o.w
	if w.healed || w.rng.disk.IntN(16) > 0 {
		return
	}
	for _, id := range o.now().state.GetVoters() {
		if p := w.running(id); p != nil && !p.group(o.id).leads() {
			p.h.stalledUntil = max(p.h.stalledUntil, w.now+int64(2*w.plan.config.electionTime()))
		}
	}
}

// runRivalPlanner competes with the real planner for a while, as a deposed planner with a different view would. At each tick it sends
// the next step of a move to target, whether or not that is valid, or repeats any earlier step.
func (w *world) runRivalPlanner(o *groupOracle, target uint64, lasts time.Duration, r *rand.Rand) {
	if w.healed || lasts <= 0 {
		return
	}
	if sender, leader := choose(r, w.hosts...).proc, w.someGroup(o.id, r); sender != nil && leader != nil {
		now := o.now()
		step := placement.Step{Group: o.id, Version: now.index, Add: target}
		if len(o.steps) > 0 && r.IntN(4) == 0 {
			step = choose(r, o.steps...)
		} else if roleOf(now.state, target) == learner {
			step.Remove = choose(r, now.state.GetVoters()...)
		}
		o.noteStep(step)
		sender.shards.SendShardStep(leader.p.id, step)
	}
	tick := w.plan.config.tick
	w.after(tick, func() { w.runRivalPlanner(o, target, lasts-tick, r) })
}

// possibleSwaps returns the configurations that would result from the shard's planned swaps. A leader may have started a swap
// without having appended it to its log yet.
func (o *groupOracle) possibleSwaps() (list []*pb.ConfState) {
	for _, step := range o.steps {
		voters := slices.Clone(o.now().state.GetVoters())
		if i := slices.Index(voters, step.Remove); i >= 0 && step.IsSwap() && step.Version == o.now().index {
			voters[i] = step.Add
			list = append(list, &pb.ConfState{Voters: voters})
		}
	}
	return list
}
