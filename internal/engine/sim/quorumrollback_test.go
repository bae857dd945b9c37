package sim

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

// quorumRollback ends a run with rollBackQuorum.
func quorumRollback(p *plan) {
	p.length = 3 * time.Second
	p.epilogue = (*world).rollBackQuorum
}

// quorumRollbacks has no faults of clocks, which may hide a rollback.
var quorumRollbacks = under(faultKill, faultMove, faultCrashAll).with(quorumRollback, func(p *plan) { p.config.spares = 0 })

func TestQuorumRollbackIsDetected(t *testing.T) {
	detected := 0
	for seed := *flags.seed; seed < *flags.seed+uint64(*flags.seeds); seed++ {
		p := quorumRollbacks.draw(seed)
		r := simulate(t, seed, p, noMutant, nil)
		if r.violation != nil {
			trace := writeTrace(t, fmt.Sprintf("rollback-%d.trace", seed), seed, p, noMutant)
			t.Errorf("seed %d: %v\ntrace: %s", seed, r.violation, trace)
		}
		detected += r.stats.aheadOfLeader
	}
	if detected == 0 && *flags.seeds >= 10 {
		t.Error("no replica was ahead of its leader")
	}
	t.Logf("%d replicas were ahead of their leaders", detected)
}

// rollBackQuorum restores a quorum from older copies of its disks, which loses committed entries. Election Safety and Log Matching
// must still hold. Each replica that was not restored must stop, or reach the state of the others.
func (w *world) rollBackQuorum() {
	hosts := slices.DeleteFunc(slices.Clone(w.hosts), func(h *host) bool { return !h.isInAnyGroup() })
	w.rng.check.Shuffle(len(hosts), func(i, j int) { hosts[i], hosts[j] = hosts[j], hosts[i] })
	quorum := len(hosts)/2 + 1
	restored := hosts[:quorum+w.rng.check.IntN(max(1, len(hosts)-quorum))]

	var copies []*backup
	for _, h := range restored {
		copies = append(copies, h.backUp())
	}
	powerOff(w.hosts...)
	w.serveForAWhile(hosts)

	powerOff(hosts...)
	w.runUntil(w.now + int64(time.Minute)) // longer than the skew of the clocks
	w.oracle.hasLostCommits = true
	for i, h := range restored {
		h.rollBack(copies[i], false)
		h.versions = nil // it starts although the quorum lacks entries
	}
	startsFirst := w.rng.check.IntN(4) > 0 // otherwise a replica with the lost entries may win the election
	if startsFirst {
		w.serveForAWhile(restored)
	}

	w.heal(slices.DeleteFunc(slices.Clone(hosts), func(h *host) bool { return h.proc != nil }))
	w.failIfUnmet("one history", w.waitFor(w.patience()+w.snapshotWait(), hosts, func() string { return w.undetectedHistories(hosts) }))
	for _, h := range hosts {
		hasStopped := h.proc.hasFailedGroup()
		if hasStopped && startsFirst && slices.Contains(restored, h) {
			w.violated("one history", "node %d has stopped, although it belongs to the quorum that was serving", h.id)
		}
		w.stats.aheadOfLeader += int(boolWord(hasStopped))
	}
}

// serveForAWhile starts hosts, and sends a random number of commands, so that either history may be the longer one.
func (w *world) serveForAWhile(hosts []*host) {
	w.heal(hosts)
	for range 1 + w.rng.check.IntN(4) {
		w.awaitProgress(hosts)
	}
}

// undetectedHistories describes a group in which two running replicas differ, or returns "".
func (w *world) undetectedHistories(hosts []*host) string {
	for _, o := range w.oracle.groups {
		var first *group
		for _, h := range hosts {
			g := h.proc.group(o.id)
			if g.drive.Failure() != nil {
				continue
			}
			if g.core() == nil || g.core().Status().Leader == 0 {
				return fmt.Sprintf("node %d has no leader in group %d", h.id, o.id)
			}
			if first == nil {
				first = g
			}
			if g.applied() != first.applied() || g.machine.hash() != first.machine.hash() {
				return fmt.Sprintf("nodes %d and %d have different states in group %d", first.p.h.id, h.id, o.id)
			}
		}
	}
	return ""
}
