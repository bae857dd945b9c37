package sim

import (
	"math/rand/v2"
	"slices"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/raft/drive"
)

// rejoinStep is how far a new replica has come in rejoining a group. The time between two steps is so short
// that random faults miss it, so an ambush waits for the step.
type rejoinStep int

const (
	askedToAdd     rejoinStep = iota // a leader is asked to add it as a learner
	added                            // that is committed
	askedToReplace                   // a leader is asked for the joint step
	inJoint                          // its first half is committed
	replaced                         // and its second half
	rejoinSteps
)

func askedFor(steps []*pb.ConfChangeSingle) rejoinStep {
	if steps[0].GetType() == pb.ConfChangeAddLearnerNode {
		return askedToAdd
	}
	return askedToReplace
}

// ambush is a fault that waits for a step of a host's next replica.
type ambush struct {
	step   rejoinStep
	groups int // that pass the step unharmed first
	strike func(group uint64)
}

func (h *host) lieInWait(r *rand.Rand, strike func(step rejoinStep, group uint64)) {
	step := rejoinStep(r.IntN(int(rejoinSteps)))
	h.ambush = &ambush{step, r.IntN(h.w.plan.config.groups), func(group uint64) { strike(step, group) }}
}

// reach springs the ambush if it waits for this step.
func (h *host) reach(step rejoinStep, group uint64) {
	a := h.ambush
	if a == nil || a.step != step {
		return
	}
	if a.groups--; a.groups >= 0 {
		return
	}
	h.ambush = nil
	most := choose(h.w.rng.disk, 0, h.w.plan.config.diskMax+h.w.plan.config.delaySpread)
	h.w.after(h.w.between(0, most), func() {
		if !h.w.healed {
			a.strike(group)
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
	h.exchange(d)
	h.note("wiped")
}

// statesListReplica reports whether each group has a state on disk with the present replica among its members.
func (h *host) statesListReplica() bool {
	return !slices.ContainsFunc(h.w.oracle.groups, func(o *groupOracle) bool {
		s := h.states[o.id]
		return s == nil || s.rotten || s.index < firstIndex || !drive.IsMember(o.configAt(s.index).state, h.replicaID)
	})
}

// exchange mounts another directory as part of a fault, and counts the situations that this reaches.
func (h *host) exchange(d *directory) {
	w := h.w
	w.stats.reached.add(lostInBootstrap, h.isFirst() && w.oracle.elections == 0)
	w.stats.reached.add(lostSeveral, w.oracle.elections > 0 && slices.ContainsFunc(w.hosts, func(other *host) bool {
		return other != h && slices.ContainsFunc(other.replicasIn(w.oracle.groups[0].now().state), func(id uint64) bool { return id != other.replicaID })
	}))
	h.mount(d)
}

// restartEmpty has a node start again with an empty directory if it may lose its own, and reports whether it does.
func (h *host) restartEmpty(r *rand.Rand, after time.Duration) bool {
	if !h.mayLose() {
		return false
	}
	h.crash(true)
	h.wipe(r)
	h.start(after)
	return true
}

// loseEarly has a node lose its directory while the cluster starts. In one variant another node misses
// the first election, and is then the only peer that the emptied node can reach.
func (h *host) loseEarly(f fault, r *rand.Rand) {
	w, timeout := h.w, h.w.plan.config.electionTime()
	laggard := w.hosts[r.IntN(w.plan.config.replicas)]
	switch n := r.IntN(3); {
	case n == 0:
		h.loseWhen(r, choose(r, h.hasProposed, func() bool { return laggard.uuid != "" }, func() bool { return w.oracle.groups[0].last() > 1 }))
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

// loseWhen has an initial member lose its directory as soon as the cluster has reached a stage of its start.
func (h *host) loseWhen(r *rand.Rand, isReached func() bool) {
	switch {
	case h.w.healed || !h.isInitialReplica():
	case isReached():
		h.restartEmpty(r, 0)
	default:
		h.w.after(5*time.Millisecond, func() { h.loseWhen(r, isReached) })
	}
}

// disturbRejoin has a node lose its directory, and kills it or a leader while its next replica rejoins.
func (h *host) disturbRejoin(f fault, r *rand.Rand) {
	w := h.w
	if o := w.oracle.groups[0]; !o.used[h.id] && !h.lost { // it loses its directory while the operator adds it
		w.ask(o, []*pb.ConfChangeSingle{single(pb.ConfChangeAddLearnerNode, h.replicaID)}, o.now().index, r)
		h.restartEmpty(r, 0)
		return
	}
	if h.away != nil || !h.restartEmpty(r, f.lasts/4) {
		return
	}
	h.lieInWait(r, func(step rejoinStep, id uint64) {
		switch g, n := w.someGroup(id, r), r.IntN(6); {
		case n < 2:
			w.stats.reached.add(newcomerDied, h.proc != nil)
			if h.crash(true); n == 0 {
				h.wipe(r)
			}
			h.start(f.lasts / 4)
		case g != nil:
			w.stats.reached.add(struckAskedToAdd+situation(step), g.leads())
			if leader := g.p.h; n == 2 {
				w.cutPower()
			} else {
				leader.crash(true)
				leader.start(f.lasts)
			}
		}
	})
}

// unmount restarts a node with an empty directory. Its own directory returns at some step of the next
// replica's rejoining, or after a while. Until then a second machine may run with it.
func (h *host) unmount(f fault, r *rand.Rand) {
	if h.away != nil || !h.isSound() || !h.mayWeaken() {
		return
	}
	h.crash(true)
	h.start(f.lasts / 4)
	h.away = h.directory
	h.exchange(h.newDirectory())
	h.note("unmounted")
	c := &h.w.plan.config
	usual := 4*c.electionTime() + c.replaceAfter // until the next replica asks to be added
	if r.IntN(4) == 0 {
		h.away.heardUntil = h.w.now + r.Int64N(int64(2*usual))
	}
	if r.IntN(4) > 0 {
		h.lieInWait(r, func(rejoinStep, uint64) { h.remount() })
		return
	}
	d := h.away
	h.w.after(time.Duration(r.Int64N(int64(3*usual))), func() {
		if !h.w.healed && h.away == d {
			h.remount()
		}
	})
}

// remount gives a node back the directory that was unmounted. The directory that it had meanwhile is
// lost.
func (h *host) remount() {
	d := h.away
	if h.w.remount != nil {
		return
	}
	h.away = nil
	if d == nil || !h.mayLose() {
		return
	}
	h.giveBack(d)
	var in, out, joint bool
	for _, o := range h.w.oracle.groups {
		s := o.now().state
		isIn, hasOthers := drive.IsMember(s, d.replicaID), len(drive.OtherReplicas(s, d.replicaID)) > 0
		in, out, joint = in || isIn, out || !isIn && hasOthers, joint || isIn && hasOthers && isHalfDone(s)
	}
	reached := &h.w.stats.reached
	reached.add(backBefore, in && !out && !joint)
	reached.add(backDuring, joint)
	reached.add(backAfter, out && !in)
	reached.add(backInSome, out && in)
}

// giveBack restarts a node with a directory that was unmounted.
func (h *host) giveBack(d *directory) {
	h.crash(true)
	if h.foreign {
		h.putBack()
	}
	d.returned = true
	h.mount(d)
	h.note("remounted", d.replicaID)
	h.start(h.w.between(0, 100*time.Millisecond))
}

// unmountMajority restarts so many nodes with empty directories that no group can go on, and gives all
// of them their directories back after a while. The cluster must not have changed by then. One node that
// knows of the cluster keeps its directory.
func (w *world) unmountMajority(f fault, r *rand.Rand) {
	stays := w.hosts[r.IntN(len(w.hosts))]
	if w.remount != nil || w.plan.config.spares > 0 || !stays.isSound() || !stays.hasPromised() {
		return
	}
	hosts := slices.DeleteFunc(slices.Clone(w.hosts), func(h *host) bool {
		return h == stays || h.away != nil || !h.isSound() || r.IntN(5) == 0
	})
	for _, o := range w.oracle.groups {
		for _, s := range o.possible() {
			if majority(s, func(id uint64) bool { return !slices.Contains(hosts, w.host(id)) }) {
				return
			}
		}
	}
	w.stats.reached.add(majorityAway, true)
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
			h.giveBack(h.away)
			h.away = nil
		}
	}
	w.after(f.lasts+w.between(0, 4*w.plan.config.electionTime()), func() {
		if !w.healed {
			w.remount()
		}
	})
}
