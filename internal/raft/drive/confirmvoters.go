package drive

import (
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/raft/replicaid"
)

// An application may start a group long after the bootstrap. The initial voters of that group come from the options, which may
// have changed since. So an initial voter first queries the others. If the group has had an election, this replica starts empty
// and receives the actual membership in a snapshot. It cannot vote twice in either case, because its intact log shows that it
// has never voted.

// PeerPosition is the term and last index of a peer's log.
type PeerPosition struct {
	Term, Last uint64
	Members    *pb.ConfState // the peer's configuration, or nil if it was not reported
}

// isNew reports whether the peer has had no election and no entry since the bootstrap.
func (p PeerPosition) isNew() bool { return p.Term <= 1 && p.Last <= 1 }

// decideEmptyLog reports whether a group that is new to the log can start.
func (r *DeferredStart) decideEmptyLog() bool {
	if len(r.silentVoters()) == 0 || r.peerHasSameVoters() {
		r.answerAll()
		return true
	}
	for _, p := range r.positions.get() {
		if !p.isNew() {
			r.driver.missedBootstrap.Store(true)
			return true
		}
	}
	r.ask(KindTermRequest, nil, none) // also those that have responded: they may have started by now
	r.logMissing()
	r.countTick()
	return false
}

// peerHasSameVoters reports whether a peer has just started the group with the voters that this node would start it with. That peer
// may need this node's vote for the first election.
func (r *DeferredStart) peerHasSameVoters() bool {
	for _, p := range r.positions.get() {
		if p.isNew() && slices.Equal(p.Members.GetVoters(), r.driver.initialVoters().GetVoters()) {
			return true
		}
	}
	return false
}

// answerAll tells every peer that nothing has happened here, at the last moment at which that is true. Their requests may have come
// before the program started the group, and the first election does not wait until they ask again.
func (r *DeferredStart) answerAll() {
	for _, id := range r.peers() {
		if err := r.driver.serveTerm(id); err != nil {
			r.driver.Logger.Debug("cannot send log position", "peer", id, "error", err)
		}
	}
}

// silentVoters returns the other initial voters that have not responded that nothing has happened. One whose member has a new replica
// never will.
func (r *DeferredStart) silentVoters() []uint64 {
	n := r.driver.Node
	return slices.DeleteFunc(OtherVoters(r.driver.initialVoters(), n.ID()), func(id uint64) bool {
		isSuccessor := func(peer uint64) bool { return peer != id && replicaid.Same(peer, id) }
		return r.wasNew.get()[id] || slices.ContainsFunc(n.Network.Peers(), isSuccessor)
	})
}
