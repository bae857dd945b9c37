package sim

import (
	"math/rand/v2"
	"slices"

	"github.com/connectraft/connect/internal/engine/identity/replicaid"
	"github.com/connectraft/connect/internal/engine/raft/drive"
)

// flapPartition isolates a leader with a minority of the voters. One voter then switches sides repeatedly while its disk stalls,
// so several elections happen during one of its appends. Its entries from the old leader are overwritten while that leader still
// requests its vote, and the old leader returns several terms later.
func (w *world) flapPartition(f fault, r *rand.Rand) {
	id := uint64(1 + r.IntN(len(w.oracle.groups)))
	leader := w.someGroup(id, r)
	if leader == nil {
		return
	}
	oldLeader := leader.p.h.id
	others := drive.OtherVoters(w.oracle.group(id).now().state, oldLeader)
	if len(others) < 2 {
		return
	}
	r.Shuffle(len(others), func(i, j int) { others[i], others[j] = others[j], others[i] })
	flapping := replicaid.Member(others[0])
	minority := []uint64{oldLeader}
	if n := len(others)/2 - 1; n > 0 { // up to n voters stay with the leader
		minority = append(minority, replicaid.Members(others[1:1+r.IntN(n)])...)
	}
	timeout := w.plan.config.electionTime()
	until, isWithMajority := w.now+int64(f.lasts+4*timeout), false
	undo := func() {}
	var switchSides func()
	switchSides = func() {
		undo()
		if w.healed || w.now >= until {
			return
		}
		undo = w.partition(func(h uint64) bool { return slices.Contains(minority, h) || h == flapping && !isWithMajority })
		isWithMajority = !isWithMajority
		if g := w.someGroup(id, r); r.IntN(2) == 0 && g != nil && g.leads() {
			g.requestTransfer(others[len(others)-1]) // force another term
		}
		w.after(w.between(timeout/10, 3*timeout), func() {
			h := w.host(flapping)
			if !w.healed && r.IntN(4) > 0 {
				h.stalledUntil = max(h.stalledUntil, w.now+int64(w.between(0, 4*timeout)))
			}
			switchSides()
		})
	}
	switchSides()
}

// partition separates the hosts of one side from all others, until undo is called.
func (w *world) partition(side func(id uint64) bool) (undo func()) {
	var hit []*int
	for _, a := range w.hosts {
		for _, b := range w.hosts {
			if side(a.id) != side(b.id) {
				hit = append(hit, &w.net.cut[a.id][b.id])
			}
		}
	}
	for _, cut := range hit {
		*cut++
	}
	return func() {
		if !w.healed {
			for _, cut := range hit {
				*cut--
			}
		}
	}
}
