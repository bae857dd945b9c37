package sim

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"go.etcd.io/raft/v3"

	"github.com/connectraft/connect/internal/engine/raft/replica"
	"github.com/connectraft/connect/internal/system/crashfs"
)

// This file rolls a disk back to an older copy, as when a VM snapshot is restored or firmware loses acknowledged writes. The copy
// is consistent, so only the peers can detect that entries, votes and terms are missing.
//
// Raft does not tolerate this in general (docs/incidents.md): a quorum that includes such a member may lack committed entries. So
// the member restarts only when every quorum contains another member with all entries that it may have acknowledged. From then on
// all invariants must hold, even under further faults. quorumrollback_test.go covers the other case.

// backup is a copy of a host's disk.
type backup struct {
	disk     *crashfs.Mem
	snaps    *snapStore
	states   map[uint64]*savedState
	promised map[uint64]*logView
	versions []uint64 // see world.versions
	source   *directory
}

// injectRollback copies a disk, and later rolls it back to the copy. Half of the copies come from a partitioned leader, so they
// contain entries that are never committed.
func (w *world) injectRollback(f fault, h *host, r *rand.Rand) {
	isolatesLeader, logOnly, delay := r.IntN(2) == 0, r.IntN(3) == 0, time.Duration(0)
	if g := w.someGroup(uint64(1+r.IntN(len(w.oracle.groups))), r); isolatesLeader && g != nil {
		h, delay = g.p.h, w.plan.config.electionTime()*3/4 // before it steps down
		w.after(delay+w.plan.config.electionTime(), w.partition(func(id uint64) bool { return id == h.id }))
	}
	w.after(delay, func() {
		if w.healed || h.proc == nil || !h.isIntact() {
			return
		}
		b := h.backUp()
		w.after(delay+f.lasts, func() {
			if !w.healed && h.isIntact() && h.mayWeaken() && h.directory == b.source &&
				slices.Equal(b.versions, w.versions()) {
				h.crash(true)
				h.rollBack(b, logOnly)
				h.start(0)
			}
		})
	})
}

// isIntact reports whether the disk belongs to the host and contains all acknowledged writes.
func (h *host) isIntact() bool {
	return !h.foreign && !h.lost && !h.misread && !h.isDegraded() && !slices.Contains(h.lacksSnapshot, true)
}

// versions returns the committed membership versions, indexed by group ID minus 1.
func (w *world) versions() (list []uint64) {
	for _, o := range w.oracle.groups {
		list = append(list, o.now().index)
	}
	return list
}

func (h *host) backUp() *backup {
	b := &backup{disk: h.disk.Crash(h.w.rng.disk.Uint64()), snaps: newSnapStore(), states: map[uint64]*savedState{},
		promised: map[uint64]*logView{}, versions: h.w.versions(), source: h.directory}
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

// rollBack restores the disk of a stopped host from b. If logOnly is set, snapshots and on-disk states stay current.
func (h *host) rollBack(b *backup, logOnly bool) {
	h.note("set back", boolWord(logOnly))
	h.w.stats.rollbacks++
	h.markDegraded()
	h.versions = b.versions
	clear(h.required)
	clear(h.awaited)
	for id, v := range h.promised {
		h.beforeRollback[id] = indexTerm{v.last(), v.state.Term}
	}
	h.disk, h.promised, h.inFlight, h.repairing = b.disk, maps.Clone(b.promised), nil, nil
	h.files.FS, h.files.writes = h.disk, nil
	h.watch()
	if !logOnly {
		h.snaps, h.states = b.snaps, b.states
	}
}

// mustStayDown reports whether a rolled-back host must not start yet. If the membership has changed since the copy, the host
// never restarts.
func (h *host) mustStayDown() bool {
	if h.versions == nil {
		return false
	}
	if !slices.Equal(h.versions, h.w.versions()) {
		h.note("set back beyond a change")
		h.lost = true
		return true
	}
	for _, o := range h.w.oracle.groups {
		if why := o.restartBlocker(h); why != "" {
			h.w.trace.say("n%d stays down: group %d: %s", h.id, o.id, why)
			return true
		}
	}
	h.versions = nil
	return false
}

// restartBlocker returns the reason why the group may still depend on the host's lost writes. It returns "" if every quorum
// contains another member with those writes, and no candidate may be counting the host's vote.
func (o *groupOracle) restartBlocker(h *host) string {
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
		return "there is no leader"
	}
	term, at := leader.core().Status().Term, &h.awaited[o.id]
	if term < h.beforeRollback[o.id].term {
		return "the leader has an earlier term"
	}
	if at.term != term { // wait for the leader's entire current log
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
			return fmt.Sprintf("a quorum of %v may lack entry %d of term %d", c, at.index, at.term)
		}
	}
	return ""
}

// isBehindAfterRollback reports whether any group may still lack writes that it acknowledged before the rollback.
func (h *host) isBehindAfterRollback() bool {
	return slices.ContainsFunc(h.awaited, func(at indexTerm) bool { return at != indexTerm{} })
}

// detectedRollback reports whether err means that a peer has revealed the rollback.
func (h *host) detectedRollback(err error) bool {
	isDetected := strings.Contains(err.Error(), replica.ErrLogLost.Error()) && h.isBehindAfterRollback()
	h.w.stats.reached.add(rollbackDetected, isDetected)
	return isDetected
}

// lacks reports whether the group may still lack entries that it acknowledged before the rollback.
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
