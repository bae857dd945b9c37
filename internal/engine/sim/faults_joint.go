package sim

import (
	"math/rand/v2"
	"time"

	"github.com/connectraft/connect/internal/engine/raft/drive"
)

// injectJointFault changes several members at once, and injects a fault during joint consensus. That window is too short for
// random faults to hit.
func (w *world) injectJointFault(f fault, r *rand.Rand) {
	o := w.oracle.groups[r.IntN(len(w.oracle.groups))]
	view := o.now()
	steps := w.decide(o, view.state, r)
	for tries := 0; len(steps) < 2 && tries < 20; tries++ { // a single-member change does not use joint consensus
		steps = w.decide(o, view.state, r)
	}
	if len(steps) < 2 || !w.ask(o, steps, view.index, r) {
		return
	}
	polls, late := 0, r.IntN(2) == 0
	var poll func()
	poll = func() {
		polls++
		if w.healed || polls > 500 {
			return
		}
		g := w.someGroup(o.id, r)
		if g == nil || !g.leads() || !isJoint(g.drive.Core().Members()) && (late || !o.isChanging(g.drive.Core())) {
			w.after(w.between(0, 4*time.Millisecond), poll)
			return
		}
		w.disruptLeader(f, g, r)
	}
	poll()
}

// disruptLeader crashes or partitions a leader, or transfers its leadership.
func (w *world) disruptLeader(f fault, g *group, r *rand.Rand) {
	h := g.p.h
	g.note("struck within a change")
	switch voters := drive.OtherVoters(g.drive.Core().Members(), h.id); r.IntN(5) {
	case 0:
		h.crash(true)
		h.start(f.lasts)
	case 1:
		w.cutPower()
	case 2:
		w.after(f.lasts, w.partition(func(id uint64) bool { return id == h.id }))
	default:
		if len(voters) > 0 {
			g.requestTransfer(voters[r.IntN(len(voters))])
		}
	}
}
