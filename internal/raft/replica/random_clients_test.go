package replica_test

import (
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/raft/replica"
)

// clientRead is a read, and the index that its answer must reflect.
type clientRead struct {
	read
	floor uint64
}

// request has clients send commands or reads to the member.
func (h *host) request() {
	if h.outside() {
		return
	}
	h.giveKept()
	if h.rng.IntN(2) == 0 {
		if h.core.Status().Queued < 20 { // clients wait for answers
			h.core.Propose([]replica.Proposal{h.checks.newCommand(), h.checks.newCommand()})
		}
		return
	}
	for range 1 + h.rng.IntN(4)*h.rng.IntN(4) { // sometimes enough for a round that spares members
		r := &clientRead{floor: h.checks.answeredBy(h.trial.now)}
		switch h.rng.IntN(4) {
		case 0, 1:
			r.freshness.Leased = true
		case 2:
			r.freshness.MaxAge = time.Duration(50+h.rng.IntN(1500)) * time.Millisecond
			r.floor = h.checks.answeredBy(h.trial.now - int64(r.freshness.MaxAge))
		}
		h.core.Read([]replica.Read{r})
	}
}

// work has the apply stage do the next thing.
func (h *host) work() {
	if len(h.stage) == 0 {
		return
	}
	next := h.stage[0]
	h.stage = h.stage[1:]
	next()
	if newest := h.disk.snapshots; len(newest) > 0 &&
		h.state.index >= newest[len(newest)-1].index+uint64(h.plan.snapshotEntries) {
		h.cutSnapshot()
	}
}

func (h *host) cutSnapshot() {
	if h.state.index > h.disk.snapshots[len(h.disk.snapshots)-1].index {
		h.disk.keep(h.state)
		h.count("snapshots")
	}
}

func (h *host) restore(s *pb.Snapshot) {
	h.state = stateIn(s)
	h.core.Restored(h.state.version)
	h.count("snapshots restored")
	h.say("node %d restores the snapshot of index %d", h.id, h.state.index)
}

// apply applies entries, answers the reads that have waited for them, and acknowledges.
func (h *host) apply(a *replica.Apply, reads []replica.ReadRound) {
	if a != nil {
		h.applyEntries(a)
		h.giveOrKeep(keptAck{false, func() {
			for _, m := range a.Done {
				h.core.Ack(m)
			}
			if len(a.Members) == 0 {
				h.core.Applied(h.elapsed())
			}
		}})
	}
	waiting := append(h.parked, reads...)
	h.parked = nil
	for _, round := range waiting {
		if round.Index > h.state.index {
			h.parked = append(h.parked, round)
			continue
		}
		h.checks.answers(h, round)
		if round.Confirmed {
			h.core.ReadsServed()
		}
	}
}

func (h *host) applyEntries(a *replica.Apply) {
	members := a.Members
	for i, e := range a.Entries {
		if e.GetIndex() <= h.state.index {
			continue // a snapshot was quicker
		}
		before := h.state.members
		if e.GetType() != pb.EntryNormal {
			h.state.version = e.GetIndex()
		}
		if len(members) > 0 && members[0].Index == e.GetIndex() {
			h.state.members = members[0].ConfState
			h.checks.membersChange(h, members[0])
			h.changed = true
			members = members[1:]
		}
		h.checks.applies(h, e)
		h.state.index, h.state.term = e.GetIndex(), e.GetTerm()
		if a.Batches != nil && a.Batches[i] != nil {
			h.checks.answersCommands(h, a.Batches[i], e)
		}
		if h.state.members != before {
			h.tellRemoved(before)
		}
	}
}
