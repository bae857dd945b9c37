package apply

import (
	"fmt"
	"io"

	pb "go.etcd.io/raft/v3/raftpb"
)

// CopyForNew copies the stream that Snapshot wrote at an index, for a new cluster that begins with it. The voters of state
// become the members, and the founders of all groups in the catalog. Everything else is unchanged, including the sessions.
//
// New sessions get ids from session on, unless the ids in r are higher. The previous cluster may have opened sessions after
// the snapshot. If a new session got one of their ids, its client and the old one would receive each other's answers, and
// their own commands would not be applied.
func CopyForNew(w io.Writer, r io.Reader, index uint64, state *pb.ConfState, session uint64) error {
	s := (&State{sessions: newSessions()}).emptyAt(Position{Members: state})
	format, err := s.readHead(r)
	var sessions uint64
	if err == nil {
		sessions, err = s.readSessionsHead(r)
	}
	if err != nil {
		return fmt.Errorf("apply: read snapshot %d: %w", index, err)
	}
	s.sessions.next = max(s.sessions.next, session)
	for _, g := range s.catalog.groups {
		g.InitialMembers = initialMembersOf(state, nil)
	}
	s.membership = &Membership{Version: index}
	head := s.writeHead(w, format)
	head.add(func(dst []byte) []byte { return s.sessions.appendHead(dst, sessions) })
	if err := head.flush(); err != nil {
		return err
	}
	_, err = io.Copy(w, r)
	return err
}
