package apply

import (
	"fmt"
	"io"

	pb "go.etcd.io/raft/v3/raftpb"
)

// CopyForNew copies what Snapshot wrote at an index, for a cluster that begins with it: its members are the voters of
// state, and the other groups of the catalog begin with these too. Everything else stays as it is, the sessions among
// it.
//
// New sessions get ids from session on, unless those in r are higher. The cluster before has opened others after the
// snapshot, and who has one of these must not meet a new session of the same id: each would be given answers to commands of the
// other, which are not applied then.
func CopyForNew(w io.Writer, r io.Reader, index uint64, state *pb.ConfState, session uint64) error {
	s := (&Stage{sessions: newSessions()}).with(Position{Members: state})
	err := s.readHead(r)
	var sessions uint64
	if err == nil {
		sessions, err = s.readSessionsHead(r)
	}
	if err != nil {
		return fmt.Errorf("apply: read snapshot %d: %w", index, err)
	}
	s.sessions.next = max(s.sessions.next, session)
	for _, g := range s.catalog.groups {
		g.Founders = foundersOf(state, nil)
	}
	head := blocks{w: w, buf: []byte{snapshotFormat}}
	head.add((&Membership{Version: index}).appendTo)
	head.add(s.catalog.appendTo)
	head.add(func(dst []byte) []byte { return s.sessions.appendHead(dst, sessions) })
	if err := head.flush(); err != nil {
		return err
	}
	_, err = io.Copy(w, r)
	return err
}
