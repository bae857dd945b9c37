package drive

import (
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/connectraft/connect/snap"
)

// A leader may have a follower send a snapshot of its own to a peer. To raft this is nothing new:
//
//   - The message is the leader's, made by the leader, and names that snapshot. It takes a detour, which raft allows for
//     every message.
//   - The snapshot is as good as one of the leader: both are the state after the same committed entries. The leader's log has
//     the entry at its end with the same term, so the two logs are the same up to there (thesis section 3.5).
//   - Raft leaves the index open: see the comment on PendingSnapshot in its package tracker. The log is kept from the end
//     of the leader's own snapshot on, and the other one does not end before that.

// Delegated returns m, which has the snapshot of this leader, with that of a follower in its place; nil if that does not do.
func (g *Group) Delegated(m *pb.Message, theirs snap.Manifest) *pb.Message {
	own := m.GetSnapshot().GetMetadata()
	if theirs.Group != g.ID || theirs.Index < own.GetIndex() || theirs.Index > g.Commit.Load() ||
		!covers(theirs.ConfState, g.conf.Load()) {
		return nil
	}
	if term, err := g.Wal().Term(theirs.Index); err != nil || term != theirs.Term {
		return nil
	}
	snapshot, err := snapshotOf(&theirs)
	if err != nil {
		return nil
	}
	m = proto.CloneOf(m)
	m.Snapshot = snapshot
	return m
}

// Delegates returns the members that a leader can ask to send a snapshot to a peer.
func (g *Group) Delegates(to uint64) []uint64 {
	connected := g.Node.Network.Peers()
	return slices.DeleteFunc(AllIDs(g.conf.Load()), func(id uint64) bool {
		return id == to || id == g.Node.ID() || !slices.Contains(connected, id)
	})
}

// Offer returns the newest snapshot if a leader may have this node send it, else nil.
func (g *Group) Offer() *snap.Manifest {
	if !g.Begun.Load() || g.Failure() != nil || g.Snapshots.stale.Load() {
		return nil
	}
	return g.Snapshots.Newest()
}
