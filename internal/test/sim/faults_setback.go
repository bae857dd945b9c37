package sim

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"go.etcd.io/raft/v3"

	"github.com/connectraft/connect/internal/raft/replica"
	"github.com/connectraft/connect/internal/test/crashfs"
)

// A disk is set back to an older copy: a machine is rolled back to a snapshot, or firmware has lost
// writes that it had confirmed. The copy is consistent, so the node cannot see that it has forgotten
// entries, votes and terms. Only the others can tell.
//
// Raft cannot survive that in general (docs/incidents.md): a majority that includes such a member may
// lack committed entries. So the member starts again only when each majority has another member with
// everything that it may have acknowledged. From then on nothing may go wrong, whatever else fails.

// backup is a copy of what a host has on its disk.
type backup struct {
	disk     *crashfs.Mem
	snaps    *snapStore
	states   map[uint64]*savedState
	promised map[uint64]*logView
	versions []uint64 // of the memberships, by group from 0
	of       *directory
}

// injectSetBack copies a disk, and sets it back to the copy after a while. Half of the copies are of a
// partitioned leader, so they have entries that are never committed.
func (w *world) injectSetBack(f fault, h *host, r *rand.Rand) {
	alone, logOnly, delay := r.IntN(2) == 0, r.IntN(3) == 0, time.Duration(0)
	if g := w.someGroup(uint64(1+r.IntN(len(w.oracle.groups))), r); alone && g != nil {
		h, delay = g.p.h, w.plan.config.electionTime()*3/4 // then it still leads
		w.after(delay+w.plan.config.electionTime(), w.partition(func(id uint64) bool { return id == h.id }))
	}
	w.after(delay, func() {
		if w.healed || h.proc == nil || !h.isSound() {
			return
		}
		b := h.backUp()
		w.after(delay+f.lasts, func() {
			if !w.healed && h.isSound() && h.mayWeaken() && h.directory == b.of &&
				slices.Equal(b.versions, w.versions()) {
				h.crash(true)
				h.setBack(b, logOnly)
				h.start(0)
			}
		})
	})
}

// isSound reports whether the disk is the host's own, and has kept all that it has promised.
func (h *host) isSound() bool {
	return !h.foreign && !h.lost && !h.misread && !h.isWeak() && !slices.Contains(h.bare, true)
}

// versions returns the versions of the committed memberships, by group from 0.
func (w *world) versions() (list []uint64) {
	for _, o := range w.oracle.groups {
		list = append(list, o.now().index)
	}
	return list
}

func (h *host) backUp() *backup {
	b := &backup{disk: h.disk.Crash(h.w.rng.disk.Uint64()), snaps: newSnapStore(), states: map[uint64]*savedState{},
		promised: map[uint64]*logView{}, versions: h.w.versions(), of: h.directory}
	for _, s := range h.snaps.all {
		b.snaps.all = append(b.snaps.all, new(*s))
	}
	for id, s := range h.states {
		b.states[id] = new(*s)
	}
	for id, v := range h.promised {
		b.promised[id] = new(*v)
		b.promised[id].entries = slices.Clone(v.entries)
	}
	return b
}

// setBack gives a stopped host an older disk. With logOnly its snapshots and the states of its state
// machines, which are in other files, stay current.
func (h *host) setBack(b *backup, logOnly bool) {
	h.note("set back", boolWord(logOnly))
	h.w.stats.setBack++
	h.weaken()
	h.versions = b.versions
	clear(h.owed)
	clear(h.awaited)
	for id, v := range h.promised {
		h.forgotten[id] = indexTerm{v.last(), v.state.Term}
	}
	h.disk, h.promised, h.inFlight, h.mending = b.disk, maps.Clone(b.promised), nil, nil
	h.files.FS, h.files.writes = h.disk, nil
	h.watch()
	if !logOnly {
		h.snaps, h.states = b.snaps, b.states
	}
}

// staysAway reports whether a host whose disk was set back must not start yet. If the members have changed since
// the copy, it is replaced.
func (h *host) staysAway() bool {
	if h.versions == nil {
		return false
	}
	if !slices.Equal(h.versions, h.w.versions()) {
		h.note("set back beyond a change")
		h.lost = true
		return true
	}
	for _, o := range h.w.oracle.groups {
		if why := o.needs(h); why != "" {
			h.w.trace.say("n%d stays away: group %d: %s", h.id, o.id, why)
			return true
		}
	}
	h.versions = nil
	return false
}

// needs says why a group may still need what a host has forgotten. It returns "" when each majority has
// another member with everything that the host may have acknowledged, and no candidate can count on its
// vote.
func (o *groupOracle) needs(h *host) string {
	var leader *group
	for _, other := range o.w.hosts {
		if other.proc == nil || !other.proc.opened || other.proc.group(o.id).core() == nil {
			continue
		}
		switch g := other.proc.group(o.id); g.core().Status().Role {
		case raft.StateCandidate:
			return "there is a candidate"
		case raft.StateLeader:
			if leader != nil {
				return "there are two leaders"
			}
			leader = g
		}
	}
	if leader == nil {
		return "nobody leads"
	}
	term, at := leader.core().Status().Term, &h.awaited[o.id]
	if term < h.forgotten[o.id].term {
		return "the leader is of an earlier term"
	}
	if at.term != term { // everything that the leader has by now
		last := leader.handed.last()
		if newest, _ := leader.handed.termAt(last); newest != term {
			return "the leader has no entry"
		}
		*at = indexTerm{last, term}
	}
	for _, c := range o.possible() {
		if majority(c, func(id uint64) bool {
			other := o.w.host(id)
			return other == h || !o.w.counts(id, o.id) || !other.promised[o.id].holds(at.index, at.term)
		}) {
			return fmt.Sprintf("of %v a majority may lack entry %d of term %d", c, at.index, at.term)
		}
	}
	return ""
}

// catchesUp reports whether a group may still lack what it had acknowledged before the disk was set back.
func (h *host) catchesUp() bool {
	return slices.ContainsFunc(h.awaited, func(at indexTerm) bool { return at != indexTerm{} })
}

// noticesSetBack reports whether a group stops because others know what its host has forgotten.
func (h *host) noticesSetBack(err error) bool {
	told := strings.Contains(err.Error(), replica.ErrLogLost.Error()) && h.catchesUp()
	h.w.stats.reached.add(setBackNoticed, told)
	return told
}

// lacks reports whether a group may lack entries that it had acknowledged before its disk was set back.
func (h *host) lacks(group uint64) bool {
	at := h.awaited[group]
	if at == (indexTerm{}) {
		return false
	}
	if v := h.promised[group]; v == nil || !v.holds(at.index, at.term) {
		return true
	}
	h.awaited[group] = indexTerm{}
	h.w.stats.caughtUp++
	return false
}
