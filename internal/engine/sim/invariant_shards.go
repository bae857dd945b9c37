package sim

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/cluster/placement"
	"github.com/connectraft/connect/internal/engine/identity/clusterid"
	"github.com/connectraft/connect/internal/engine/identity/replicaid"
	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/engine/raft/drive"
	"github.com/connectraft/connect/wal"
)

// A shard satisfies all invariants of an ordinary group, and those in this file.

// noteShardBootstrap gives each shard's oracle its initial voters, once group 1 has committed them.
func (w *world) noteShardBootstrap() {
	for _, o := range w.shards() {
		if created, ok := w.catalog().Group(o.id); ok && len(o.now().state.GetVoters()) == 0 {
			o.bootstrap(&pb.ConfState{Voters: union(initialVoters(created), nil)})
			o.checkVoters(o.now().state.GetVoters())
		}
	}
}

// notePlan records the steps that the planner of a process has just sent.
func (p *process) notePlan() {
	plan := p.shards.ShardPlan()
	if plan == nil {
		return
	}
	for _, step := range plan.Steps {
		p.w.oracle.group(step.Group).noteStep(step)
	}
}

func (o *groupOracle) noteStep(step placement.Step) {
	if !slices.Contains(o.steps, step) {
		o.w.trace.say("g%d step %+v", o.id, step)
		o.steps = append(o.steps, step)
	}
}

// countStaleStep counts a step frame with an outdated version that reaches a leader. checkStep proves that it has no effect.
func (g *group) countStaleStep(payload []byte) {
	version, _ := binary.Uvarint(payload)
	g.w.stats.reached.add(staleStepRejected, g.leads() && version < g.drive.Applier.Membership().Version)
}

// checkStep checks a shard's committed change, which leads to next. It must be a step that was planned for the preceding version.
func (o *groupOracle) checkStep(next *pb.ConfState) {
	now := o.now()
	o.checkVoters(next.GetVoters())
	if isJoint(now.state) {
		o.w.stats.reached.add(shardMoved, true)
		o.mayStallFollowers()
		return
	}
	step := placement.Step{Group: o.id, Version: now.index}
	for _, id := range union(drive.AllIDs(now.state), drive.AllIDs(next)) {
		if was, is := roleOf(now.state, id), roleOf(next, id); is > was {
			step.Add = id
		} else if is < was {
			step.Remove = id
		}
	}
	o.w.trace.say("g%d commits %+v: %v", o.id, step, next)
	if !slices.Contains(o.steps, step) {
		o.w.violated("compare-and-swap", "group %d commits the step %+v, which no planner has sent", o.id, step)
	}
	o.w.stats.reached.add(moveAbandoned, step.Add == 0)
	if step.IsSwap() {
		source := o.w.host(step.Remove)
		o.w.stats.reached.add(lostDiskReplaced, source.hasLost(step.Remove))
		o.w.stats.reached.add(deadNodeReplaced, source.lost)
	}
}

// checkVoters checks that a shard has the configured number of voters, on distinct members, and that none of them is evicted.
func (o *groupOracle) checkVoters(voters []uint64) {
	want := o.w.plan.config.shards.Replicas
	if len(voters) != want || len(union(replicaid.Members(voters), nil)) != want {
		o.w.violated("replication factor", "group %d has the voters %v, want %d on distinct members", o.id, voters, want)
	}
	for _, id := range voters {
		if h := o.w.host(id); h.replicaID == id && h.evicted[o.id] {
			o.w.violated("eviction", "group %d promotes node %d, which has evicted its replica", o.id, h.id)
		}
	}
}

// stopPoint describes the last stop of a replica for an eviction.
type stopPoint struct {
	version uint64 // the shard's committed membership version
	commit  uint64 // the replica's highest commit index
}

// noteStop records a stopPoint, unless the replica still has a tombstone and so has not run since its previous stop.
func (g *group) noteStop() {
	if at := &g.p.h.stoppedAt[g.id]; !g.p.node.HasTombstone(g.id) {
		at.version, at.commit = g.w.oracle.group(g.id).now().index, max(at.commit, g.drive.Commit.Load())
	}
}

// checkEviction checks a replica whose data is about to be deleted. It must not be a voter, and its tombstone must be durable.
// Since the replica stopped, a membership without it must have been current, and a quorum must have stored that membership's
// commit index.
func (g *group) checkEviction() {
	w, h, o := g.w, g.p.h, g.w.oracle.group(g.id)
	if s := o.now().state; slices.Contains(union(s.GetVoters(), s.GetVotersOutgoing()), g.p.id) {
		w.violated("eviction", "node %d evicts a voter of group %d", h.id, g.id)
	}
	metadata, _, _ := wal.ReadMetadata(wal.InspectOptions{FS: h.disk.Crash(w.rng.disk.Uint64()), Dir: walDir})
	record, _ := clusterid.Decode(metadata, "")
	index, isDurable := record.Tombstones[g.id]
	if !isDurable {
		w.violated("eviction", "node %d deletes group %d without a durable tombstone", h.id, g.id)
	}
	stop := h.stoppedAt[g.id]
	if index > max(stop.commit, g.p.node.WAL().Group(g.id).State().Commit) {
		w.violated("eviction", "node %d discards entry %d of group %d without knowing that it is committed", h.id, index, g.id)
	}
	permits := func(c configuration) bool {
		hasCommitted := func(id uint64) bool {
			voter := w.host(id)
			v := voter.view(g.id)
			return voter.hasLost(id) || voter.degraded[g.id] || (max(v.state.Commit, v.base) >= c.index && v.last() >= index)
		}
		return c.index >= stop.version && !drive.IsMember(c.state, g.p.id) && !isJoint(c.state) && majority(c.state, hasCommitted)
	}
	if !slices.ContainsFunc(o.configs, permits) {
		w.violated("eviction", "node %d evicts group %d, but no quorum has confirmed its removal since version %d", h.id, g.id, stop.version)
	}
}

// checkHardState checks that a replica does not lower its term or change its vote, as a second bootstrap after an eviction would.
func (h *host) checkHardState(group uint64, next wal.State) {
	was := h.view(group).state
	changesVote := next.Term == was.Term && was.Vote != 0 && next.Vote != was.Vote
	if h.w.isSharded() && (next.Term < was.Term || changesVote) {
		h.w.violated("hard state", "node %d, group %d stores %+v after %+v", h.id, group, next, was)
	}
}

// shardLiveness runs the liveness phase of a sharded cluster. In some runs one node stays down until it is replaced, and then returns.
func (w *world) shardLiveness() {
	w.healed = true
	w.trace.say("liveness")
	w.breakRest(w.hosts) // restores all links
	w.heal(w.hosts)
	w.stopClients()
	timeout := w.rejoinTimeout() + 2*w.plan.config.shards.DeadAfter
	await := func(invariant string, unmet func() string) {
		if why := w.waitFor(timeout, w.hosts, unmet); why != "" {
			w.violated(invariant, "%v after healing: %s", timeout, why)
		}
	}
	if h := choose(w.rng.check, w.hosts...); w.rng.check.IntN(4) == 0 && !h.lost && h.mayWeaken() {
		h.crash(true)
		h.lost = true
		await("replacement", w.misplaced)
		h.lost = false
		h.start(0)
	}
	serves := w.serves(w.hosts)
	await("placement", func() string {
		if why := cmp.Or(w.incomplete(), w.misplaced(), w.strayData()); why != "" {
			return why
		}
		return cmp.Or(serves(), w.idle(), w.equal())
	})
}

// misplaced describes a move that is in progress or that the placement rules require. It returns "" if there is none.
func (w *world) misplaced() string {
	load := map[uint64]int{}
	for _, o := range w.shards() {
		s := o.now().state
		if len(s.GetVoters()) == 0 || len(s.GetLearners()) > 0 || isJoint(s) {
			return fmt.Sprintf("group %d has the members {%v}", o.id, s)
		}
		for _, id := range s.GetVoters() {
			load[id]++
		}
	}
	for _, o := range w.shards() {
		voters := o.now().state.GetVoters()
		for i, from := range voters {
			others := replicaid.Members(slices.Concat(voters[:i], voters[i+1:]))
			for _, to := range w.oracle.group(apply.FirstGroup).now().state.GetVoters() {
				if w.shouldMove(from, to, others, load) {
					return fmt.Sprintf("group %d with the voters %v should move from %d to %d", o.id, voters, from, to)
				}
			}
		}
	}
	return ""
}

// shouldMove is an independent model of the placement rules. others holds the member IDs of the shard's other voters.
func (w *world) shouldMove(from, to uint64, others []uint64, load map[uint64]int) bool {
	source, target, zones := w.host(from), w.host(to), w.plan.config.shards.Zones
	if target.lost || w.catalog().IsDecommissioning(target.id) || slices.Contains(others, target.id) {
		return false
	}
	if !source.isClusterMember() || w.catalog().IsDecommissioning(source.id) {
		return true
	}
	inZone := map[string]int{}
	for _, id := range others {
		inZone[zones[id]]++
	}
	if before, after := inZone[zones[source.id]], inZone[zones[target.id]]; before != after {
		return after < before
	}
	return source.lost || source.hasLost(from) || load[from]-load[to] >= 2
}

func (h *host) isClusterMember() bool {
	return len(h.replicasIn(h.w.oracle.group(apply.FirstGroup).now().state)) > 0
}

// strayData describes a node that runs or stores a shard that does not list it. It returns "" if there is none.
func (w *world) strayData() string {
	for _, o := range w.shards() {
		for _, h := range w.hosts {
			if h.lost || !h.isClusterMember() || drive.IsMember(o.now().state, h.replicaID) {
				continue
			}
			log := h.proc.node.WAL().Group(o.id)
			hasEntries := log.Mark().Index < min(log.State().Commit, log.LastIndex())
			if h.proc.Group(o.id) != nil || h.states[o.id] != nil || len(h.snaps.list(o.id)) > 0 || hasEntries {
				return fmt.Sprintf("node %d has stray data of group %d", h.id, o.id)
			}
		}
	}
	return ""
}
