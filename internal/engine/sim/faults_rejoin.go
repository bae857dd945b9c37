package sim

import (
	"math/rand/v2"
	"slices"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/raft/drive"
)

// rejoinStep is a new replica's progress in rejoining a group. The steps are too close together for random faults to fall between
// them, so a faultTrigger targets a specific step.
type rejoinStep int

const (
	addRequested     rejoinStep = iota // the leader has received the request to add the learner
	added                              // the learner is committed
	replaceRequested                   // the leader has received the request to swap the replicas
	inJoint                            // the joint configuration is committed
	replaced                           // the final configuration is committed
	rejoinSteps
)

func requestedStep(steps []*pb.ConfChangeSingle) rejoinStep {
	if steps[0].GetType() == pb.ConfChangeAddLearnerNode {
		return addRequested
	}
	return replaceRequested
}

// faultTrigger injects a fault when the host's next replica reaches a step.
type faultTrigger struct {
	step   rejoinStep
	groups int // the number of groups that pass the step before the trigger fires
	inject func(group uint64)
}

func (h *host) setTrigger(r *rand.Rand, inject func(step rejoinStep, group uint64)) {
	step := rejoinStep(r.IntN(int(rejoinSteps)))
	h.faultTrigger = &faultTrigger{step, r.IntN(h.w.plan.config.groups), func(group uint64) { inject(step, group) }}
}

// onRejoinStep fires the host's trigger if it is set for this step.
func (h *host) onRejoinStep(step rejoinStep, group uint64) {
	a := h.faultTrigger
	if a == nil || a.step != step {
		return
	}
	if a.groups--; a.groups >= 0 {
		return
	}
	h.faultTrigger = nil
	maxDelay := choose(h.w.rng.disk, 0, h.w.plan.config.diskMax+h.w.plan.config.delaySpread)
	h.w.after(h.w.between(0, maxDelay), func() {
		if !h.w.healed {
			a.inject(group)
		}
	})
}

// mayLose reports whether the host's directory may be lost: nothing depends on it, or a quorum is intact
// without it.
func (h *host) mayLose() bool {
	switch {
	case h.foreign || h.lost:
		return false
	case !h.hasPromised() && !h.hasProposed():
		return true
	}
	return h.w.holds(func(other *host, group uint64) bool {
		isBootstrapping := other.isFirst() && !other.lost && !other.hasLostLog && !other.hasPromised()
		return other != h && (other.counts(group) || isBootstrapping)
	})
}

// wipe empties the directory of a stopped node. In some cases only the log is deleted, or reset to the
// state in which it was created.
func (h *host) wipe(r *rand.Rand) {
	if h.proc != nil || !h.mayLose() {
		return
	}
	d := h.newDirectory()
	// If the only log with the UUID is lost and other data remains, the cluster looks as if it had lost all its logs. It must then wait
	// for an operator instead of bootstrapping, so this exceeds the faults that it tolerates.
	hasUUID := func(other *host) bool { return other != h && other.uuid == h.uuid }
	mayKeepData := h.uuid == "" || slices.ContainsFunc(h.w.hosts, hasUUID)
	n := r.IntN(4)
	emptiesLog := n == 1 && h.statesListReplica()
	if mayKeepData && (n == 0 || emptiesLog) {
		d.snaps, d.states, d.hasRetiredLog = h.snaps, h.states, h.hasRetiredLog
		if emptiesLog {
			d.replicaID, d.incarnation, d.metadata, d.emptied = h.replicaID, h.incarnation, h.metadata, true
			h.createLog(d, h.cluster())
			h.w.stats.reached.add(logEmptied, true)
		}
	}
	h.swapDirectory(d)
	h.note("wiped")
}

// statesListReplica reports whether every group has an on-disk state that lists the current replica as a member.
func (h *host) statesListReplica() bool {
	return !slices.ContainsFunc(h.w.oracle.groups, func(o *groupOracle) bool {
		s := h.states[o.id]
		return s == nil || s.corrupt || s.index < firstIndex || !drive.IsMember(o.configAt(s.index).state, h.replicaID)
	})
}

// swapDirectory mounts another directory as part of a fault, and updates the coverage counters.
func (h *host) swapDirectory(d *directory) {
	w := h.w
	w.stats.reached.add(lostInBootstrap, h.isFirst() && w.oracle.elections == 0)
	w.stats.reached.add(lostSeveral, w.oracle.elections > 0 && slices.ContainsFunc(w.hosts, func(other *host) bool {
		return other != h && slices.ContainsFunc(other.replicasIn(w.oracle.groups[0].now().state), func(id uint64) bool { return id != other.replicaID })
	}))
	h.mount(d)
}

// restartEmpty restarts a node with an empty directory. It returns false if the cluster could not tolerate that.
func (h *host) restartEmpty(r *rand.Rand, after time.Duration) bool {
	if !h.mayLose() {
		return false
	}
	h.crash(true)
	h.wipe(r)
	h.start(after)
	return true
}

// wipeDuringBootstrap wipes a node while the cluster bootstraps. In one variant another node misses the first election, and is
// then the only peer that the wiped node can reach.
func (h *host) wipeDuringBootstrap(f fault, r *rand.Rand) {
	w, timeout := h.w, h.w.plan.config.electionTime()
	laggard := w.hosts[r.IntN(w.plan.config.replicas)]
	switch n := r.IntN(3); {
	case n == 0:
		h.wipeWhen(r, choose(r, h.hasProposed, func() bool { return laggard.uuid != "" }, func() bool { return w.oracle.groups[0].last() > 1 }))
		return
	case n == 1 || laggard == h:
		h.restartEmpty(r, w.plan.early(r))
		return
	}
	undo := w.partition(func(id uint64) bool { return id == laggard.id })
	w.after(w.between(2*timeout, 4*timeout), func() {
		if undo(); !w.healed {
			w.after(timeout+f.lasts, w.partition(func(id uint64) bool { return id == laggard.id || id == h.id }))
			h.restartEmpty(r, 0)
		}
	})
}

// wipeWhen wipes an initial member as soon as isReached returns true.
func (h *host) wipeWhen(r *rand.Rand, isReached func() bool) {
	switch {
	case h.w.healed || !h.isInitialReplica():
	case isReached():
		h.restartEmpty(r, 0)
	default:
		h.w.after(5*time.Millisecond, func() { h.wipeWhen(r, isReached) })
	}
}

// injectRejoinFault wipes a node, and crashes it or a leader during the rejoin.
func (h *host) injectRejoinFault(f fault, r *rand.Rand) {
	w := h.w
	if o := w.oracle.groups[0]; !o.used[h.id] && !h.lost { // wipe it while the operator adds it
		w.ask(o, []*pb.ConfChangeSingle{single(pb.ConfChangeAddLearnerNode, h.replicaID)}, o.now().index, r)
		h.restartEmpty(r, 0)
		return
	}
	if h.away != nil || !h.restartEmpty(r, f.lasts/4) {
		return
	}
	h.setTrigger(r, func(step rejoinStep, id uint64) {
		switch g, n := w.someGroup(id, r), r.IntN(6); {
		case n < 2:
			w.stats.reached.add(crashInRejoin, h.proc != nil)
			if h.crash(true); n == 0 {
				h.wipe(r)
			}
			h.start(f.lasts / 4)
		case g != nil:
			w.stats.reached.add(leaderCrashAddRequested+situation(step), g.leads())
			if leader := g.p.h; n == 2 {
				w.cutPower()
			} else {
				leader.crash(true)
				leader.start(f.lasts)
			}
		}
	})
}

// unmount restarts a node with an empty directory. The original is remounted at a random step of the rejoin, or after a random
// delay. Until then a second machine may use it.
func (h *host) unmount(f fault, r *rand.Rand) {
	if h.away != nil || !h.isIntact() || !h.mayWeaken() {
		return
	}
	h.crash(true)
	h.start(f.lasts / 4)
	h.away = h.directory
	h.swapDirectory(h.newDirectory())
	h.note("unmounted")
	c := &h.w.plan.config
	rejoinDelay := 4*c.electionTime() + c.replaceAfter // the typical delay before the rejoin starts
	if r.IntN(4) == 0 {
		h.away.heardUntil = h.w.now + r.Int64N(int64(2*rejoinDelay))
	}
	if r.IntN(4) > 0 {
		h.setTrigger(r, func(rejoinStep, uint64) { h.remount() })
		return
	}
	d := h.away
	h.w.after(time.Duration(r.Int64N(int64(3*rejoinDelay))), func() {
		if !h.w.healed && h.away == d {
			h.remount()
		}
	})
}

// remount restores the unmounted directory, and discards the one that replaced it.
func (h *host) remount() {
	d := h.away
	if h.w.remount != nil {
		return
	}
	h.away = nil
	if d == nil || !h.mayLose() {
		return
	}
	h.restartWith(d)
	var in, out, joint bool
	for _, o := range h.w.oracle.groups {
		s := o.now().state
		isIn, hasOthers := drive.IsMember(s, d.replicaID), len(drive.OtherReplicas(s, d.replicaID)) > 0
		in, out, joint = in || isIn, out || !isIn && hasOthers, joint || isIn && hasOthers && isJoint(s)
	}
	reached := &h.w.stats.reached
	reached.add(remountedBefore, in && !out && !joint)
	reached.add(remountedDuring, joint)
	reached.add(remountedAfter, out && !in)
	reached.add(remountedAfterSome, out && in)
}

func (h *host) restartWith(d *directory) {
	h.crash(true)
	if h.foreign {
		h.putBack()
	}
	d.returned = true
	h.mount(d)
	h.note("remounted", d.replicaID)
	h.start(h.w.between(0, 100*time.Millisecond))
}

// unmountMajority restarts enough nodes with empty directories that every group loses its quorum, and remounts the originals
// later. The cluster must not change in between. At least one node with Raft state keeps its directory.
func (w *world) unmountMajority(f fault, r *rand.Rand) {
	survivor := w.hosts[r.IntN(len(w.hosts))]
	if w.remount != nil || w.plan.config.spares > 0 || !survivor.isIntact() || !survivor.hasPromised() {
		return
	}
	hosts := slices.DeleteFunc(slices.Clone(w.hosts), func(h *host) bool {
		return h == survivor || h.away != nil || !h.isIntact() || r.IntN(5) == 0
	})
	for _, o := range w.oracle.groups {
		for _, s := range o.possible() {
			if majority(s, func(id uint64) bool { return !slices.Contains(hosts, w.host(id)) }) {
				return
			}
		}
	}
	w.stats.reached.add(majorityUnmounted, true)
	for _, h := range hosts {
		h.crash(true)
		h.away = h.directory
		h.mount(h.newDirectory())
		h.note("unmounted")
		h.start(w.between(0, f.lasts/4))
	}
	w.remount = func() {
		w.remount = nil
		for _, h := range hosts {
			h.restartWith(h.away)
			h.away = nil
		}
	}
	w.after(f.lasts+w.between(0, 4*w.plan.config.electionTime()), func() {
		if !w.healed {
			w.remount()
		}
	})
}
