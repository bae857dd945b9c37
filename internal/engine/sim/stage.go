package sim

import (
	"io"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/raft/apply"
)

// checkedStage is an apply stage whose every step is checked against the oracle.
type checkedStage struct {
	*apply.State
	g *group
}

func (s *checkedStage) ApplyEntry(e *pb.Entry, members *pb.ConfState, done func(int, []byte, error)) error {
	g, index := s.g, e.GetIndex()
	if members != nil {
		g.checkMembership(index, members)
	}
	if err := s.State.ApplyEntry(g.mutateTime(g.p.h.entry(e)), members, done); err != nil {
		return err
	}
	g.w.oracle.applied(g, index)
	if e.GetType() != pb.EntryNormal {
		g.checkAppliedMembership(s.Membership(), index)
	}
	return nil
}

func (s *checkedStage) Restore(at apply.Position, r io.Reader) error {
	if s.g.w.is(skipRestore) && s.g.drive.Started.Load() {
		s.Init(at, nil)
		return nil
	}
	if err := s.State.Restore(at, r); err != nil {
		return err
	}
	if s.g.w.is(forgetSessions) {
		s.Init(at, s.Membership().Members)
	}
	s.g.w.oracle.restored(s.g, at.Index)
	s.g.checkAppliedMembership(s.Membership(), at.Index)
	return nil
}

// Position returns the applied position to store in a snapshot.
func (s *checkedStage) Position() apply.Position {
	at := s.State.Position()
	if s.g.w.is(forgetClock) {
		at.Clock = 0
	}
	return at
}
