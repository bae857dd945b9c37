package sim

import (
	"math/rand/v2"
	"slices"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/raft/drive"
	"github.com/connectraft/connect/wal"
)

// doorStep is how far a new life has come in rejoining a group. The time between two steps is so short
// that random faults miss it, so an ambush waits for the step.
type doorStep int

const (
	askedToAdd     doorStep = iota // a leader is asked to add it as a learner
	added                          // that is committed
	askedToReplace                 // a leader is asked for the joint step
	inJoint                        // its first half is committed
	replaced                       // and its second half
	doorSteps
)

func askedFor(steps []*pb.ConfChangeSingle) doorStep {
	if steps[0].GetType() == pb.ConfChangeAddLearnerNode {
		return askedToAdd
	}
	return askedToReplace
}

// ambush is a fault that waits for a step of a host's next life.
type ambush struct {
	step   doorStep
	groups int // that pass the step unharmed first
	strike func(group uint64)
}

func (h *host) lieInWait(r *rand.Rand, strike func(step doorStep, group uint64)) {
	step := doorStep(r.IntN(int(doorSteps)))
	h.ambush = &ambush{step, r.IntN(h.w.plan.config.groups), func(group uint64) { strike(step, group) }}
}

// reach springs the ambush if it waits for this step.
func (h *host) reach(step doorStep, group uint64) {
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
	return !h.foreign && !h.lost && (!h.hasPromised() || h.mayWeaken())
}

// wipe empties the directory of a stopped node. In some cases only the log is deleted, or reset to the
// state in which it was created.
func (h *host) wipe(r *rand.Rand) {
	if h.proc != nil || !h.mayLose() {
		return
	}
	d := h.newDirectory(h.id)
	if n := r.IntN(4); n == 0 || n == 1 && h.statesNameLife() {
		d.snaps, d.states, d.ended = h.snaps, h.states, h.ended
		if n == 1 {
			d.life, d.incarnation = h.life, h.incarnation
			h.makeLog(d)
		}
	}
	h.exchange(d)
	h.note("wiped")
}

// statesNameLife reports whether each group has a state on disk with the present life among its members.
func (h *host) statesNameLife() bool {
	return !slices.ContainsFunc(h.w.oracle.groups, func(o *groupOracle) bool {
		s := h.states[o.id]
		return s == nil || s.rotten || s.index < firstIndex || !drive.IsMember(o.configAt(s.index).state, h.life)
	})
}

// makeLog gives a directory an empty log.
func (h *host) makeLog(d *directory) {
	log, err := wal.Open(wal.Options{FS: d.disk, Dir: walDir, Inline: true, SegmentBytes: h.w.plan.config.segmentBytes,
		Rand: randReader{h.w.rng.identity}, Identity: wal.Identity{ClusterID: h.cluster(), NodeID: d.life, Incarnation: d.incarnation}})
	if err == nil {
		err = log.Close()
	}
	if err != nil {
		h.w.violated("recovery", "a new log is not made: %v", err)
	}
	d.emptied = true
	h.w.stats.reached.add(logEmptied, true)
}

// exchange mounts another directory as part of a fault, and counts the situations that this reaches.
func (h *host) exchange(d *directory) {
	w := h.w
	w.stats.reached.add(lostWhileFounding, h.isFirst() && w.oracle.elections == 0)
	w.stats.reached.add(lostSeveral, w.oracle.elections > 0 && slices.ContainsFunc(w.hosts, func(other *host) bool {
		return other != h && slices.ContainsFunc(other.livesIn(w.oracle.groups[0].now().state), func(id uint64) bool { return id != other.life })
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
		h.loseWhenBound(r)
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

// loseWhenBound has a node lose its directory as soon as one group counts on its log. The other groups
// may have had no election yet.
func (h *host) loseWhenBound(r *rand.Rand) {
	switch {
	case h.w.healed || !h.founds():
	case slices.ContainsFunc(h.w.oracle.groups, func(o *groupOracle) bool { return o.bound[h.life] != nil }):
		h.restartEmpty(r, 0)
	default:
		h.w.after(10*time.Millisecond, func() { h.loseWhenBound(r) })
	}
}

// disturbRejoin has a node lose its directory, and kills it or a leader while its next life rejoins.
func (h *host) disturbRejoin(f fault, r *rand.Rand) {
	w := h.w
	if o := w.oracle.groups[0]; !o.used[h.id] && !h.lost { // it loses its directory while the operator adds it
		w.ask(o, []*pb.ConfChangeSingle{single(pb.ConfChangeAddLearnerNode, h.life)}, o.now().index, r)
		h.restartEmpty(r, 0)
		return
	}
	if h.away != nil || !h.restartEmpty(r, f.lasts/4) {
		return
	}
	h.lieInWait(r, func(step doorStep, id uint64) {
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
// life's rejoining, or after a while. Until then a second machine may run with it.
func (h *host) unmount(f fault, r *rand.Rand) {
	if h.away != nil || !h.isSound() || !h.mayLose() {
		return
	}
	h.crash(true)
	h.start(f.lasts / 4)
	h.away = h.directory
	h.exchange(h.newDirectory(h.id))
	h.note("unmounted")
	c := &h.w.plan.config
	usual := 4*c.electionTime() + c.replaceAfter // until the next life asks to be added
	if r.IntN(4) == 0 {
		h.away.heardUntil = h.w.now + r.Int64N(int64(2*usual))
	}
	if r.IntN(4) > 0 {
		h.lieInWait(r, func(doorStep, uint64) { h.remount() })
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
	// If a new cluster has started with another log of the first life, this log is an older copy that no
	// node can tell from that one.
	if d == nil || !h.mayLose() || d.life == h.id && h.founder != d {
		return
	}
	h.giveBack(d)
	var in, out, joint bool
	for _, o := range h.w.oracle.groups {
		s := o.now().state
		isIn, hasOthers := drive.IsMember(s, d.life), len(drive.OtherLives(s, d.life)) > 0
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
	h.note("remounted", d.life)
	h.start(h.w.between(0, 100*time.Millisecond))
}

// unmountMajority restarts so many nodes with empty directories that no group can go on, and gives all
// of them their directories back after a while. The cluster must not have changed by then. One node that
// knows of the cluster keeps its directory.
func (w *world) unmountMajority(f fault, r *rand.Rand) {
	stays := w.hosts[r.IntN(len(w.hosts))]
	if w.remount != nil || w.plan.config.spares > 0 || !stays.isSound() || stays.view(1).state.Term <= 1 {
		return
	}
	// An initial member that waits with an empty log may have heard from that node while its log was
	// empty too. It would then have heard of no history at all, and could not tell this cluster from a
	// new one.
	if slices.ContainsFunc(w.hosts, func(h *host) bool { return h.proc != nil && h.founds() && len(h.proc.node.Wal().Groups()) == 0 }) {
		return
	}
	hosts := slices.DeleteFunc(slices.Clone(w.hosts), func(h *host) bool {
		m, _ := w.oracle.groups[0].now().membership.Member(h.life)
		return h == stays || h.away != nil || !h.isSound() || m.Incarnation == 0 && w.plan.config.registers || r.IntN(5) == 0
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
		h.mount(h.newDirectory(h.id))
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
