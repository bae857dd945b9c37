package sim

import (
	"bytes"
	"encoding/binary"
	"io"
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/contract"
	"github.com/connectraft/connect/internal/engine/raft/replica"
	"github.com/connectraft/connect/wal"
)

// mutant is a bug that the simulation injects between package drive and its environment: the log, the
// network, the state machine, the options. Bugs in package drive itself are source mutants.
type mutant int

const (
	noMutant mutant = iota
	skipSync
	forgetVote
	forgetTerm
	respondBeforeSync
	countBeforeSync
	forgetTruncation
	skipRestore
	applyTwice
	localTime
	partialSnapshot
	forgetSnapshotReport
	skipDirSync
	staleReadRound
	smallQuorum
	forgetClock
	unknownAsNotApplied
	anyCluster
	ignoreSessions
	forgetSessions
	longLease
	blindBootstrap
	mutants
)

func (m mutant) String() string {
	return [...]string{"none", "skip the sync", "vote not persisted", "term not persisted",
		"responses before the sync", "own append counted before the sync",
		"truncation after a conflict forgotten",
		"restore skipped", "apply twice", "local time in the state machine",
		"snapshot lacks a part",
		"end of a snapshot transfer not reported",
		"skip the directory sync", "response to an earlier read round accepted", "quorum too small",
		"replicated time missing in snapshots",
		"unknown outcome reported as not applied",
		"log of another cluster accepted", "sessions ignored", "sessions missing in snapshots",
		"lease longer than the promise", "bootstrap ignores joining nodes",
	}[m]
}

func (w *world) is(m mutant) bool { return w.mutant == m }

// mutateUpdates alters updates before they reach the WAL.
func (w *world) mutateUpdates(p *process, updates []wal.Update) []wal.Update {
	for i := range updates {
		u := &updates[i]
		switch {
		case w.is(forgetVote) && u.State != nil:
			u.State = &wal.State{Term: u.State.Term, Commit: u.State.Commit}
		case w.is(forgetTerm):
			u.State = nil
		case w.is(forgetTruncation) && len(u.Entries) > 0 && u.Mark == nil:
			last := p.node.WAL().Group(u.Group).LastIndex()
			if n := u.Entries[0].GetIndex(); n <= last {
				u.Entries = u.Entries[min(uint64(len(u.Entries)), last+1-n):]
			}
		}
	}
	return slices.DeleteFunc(updates, func(u wal.Update) bool {
		return u.State == nil && u.Mark == nil && len(u.Entries) == 0
	})
}

// mutatedMachine injects the apply stage's mutants into a machine.
type mutatedMachine struct {
	*machine
	w *world
}

func (g *group) mutateMachine() contract.Machine {
	if g.w.is(applyTwice) || g.w.is(partialSnapshot) {
		return mutatedMachine{g.machine, g.w}
	}
	return g.machine
}

func (m mutatedMachine) Apply(meta contract.Meta, command []byte) ([]byte, error) {
	if m.w.is(applyTwice) && m.w.rng.process.IntN(20) == 0 {
		_, _ = m.machine.Apply(meta, command)
	}
	return m.machine.Apply(meta, command)
}

func (m mutatedMachine) Snapshot(w io.Writer) error {
	var body bytes.Buffer
	if err := m.machine.Snapshot(&body); err != nil {
		return err
	}
	if m.w.is(partialSnapshot) {
		body.Truncate(16)
	}
	_, err := w.Write(body.Bytes())
	return err
}

// mutateTime stamps a packed entry with this node's own clock.
func (g *group) mutateTime(e *pb.Entry) *pb.Entry {
	entry, err := replica.Unpack(e.GetData())
	if !g.w.is(localTime) || e.GetType() != pb.EntryNormal || err != nil {
		return e
	}
	data := slices.Clone(e.GetData())
	clock := max(entry.Clock, g.p.h.readClocks().Wall)
	binary.LittleEndian.PutUint64(data[1:], uint64(clock)) // after the format
	return &pb.Entry{Type: e.Type, Index: e.Index, Term: e.Term, Data: data}
}

// mutateReads replaces each round's read index with the previous round's.
func (g *group) mutateReads(rounds []replica.ReadRound) {
	if !g.w.is(staleReadRound) {
		return
	}
	for i := range rounds {
		rounds[i].Index, g.readBefore = min(rounds[i].Index, g.readBefore), rounds[i].Index
	}
}
