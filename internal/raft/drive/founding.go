package drive

import (
	"errors"
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/raft/lifeid"
)

// A first member with an empty log is either part of a new cluster or has lost its whole log. Only its peers can tell which.
//
// A candidate stores its term before it asks for votes. So if an earlier log of this member had voted or acknowledged, another first
// member would have a higher term on its disk. The log is therefore new when all other first members have answered, at any time since
// this process began, that nothing has happened, and no other node contradicts them (node/foreigncluster.go). Fewer answers would not
// do: the silent member may be that candidate.
//
// A member that hears of an election knows that a majority has started. It comes in as a later life.
//
// All groups share the log, so the first group that starts decides for all. While the log has nothing of any group, an answer counts
// only if the peer knows of no election in any group. Once a group has started, no earlier log can have promised anything, and a group
// that is late starts empty. It must not end the life: members that are each late in a different group could end a majority.

// lateTimeouts is for how many election timeouts a first member still waits for answers after it has heard of an election. The others
// answer before they start, so their answers are usually on the way.
const lateTimeouts = 2

// PeerPosition is how far a peer has come.
type PeerPosition struct {
	Term, Last uint64
	Members    *pb.ConfState // as the peer knows them, nil = it does not tell
}

// isNew reports that nothing has happened at the peer yet, not even an election.
func (p PeerPosition) isNew() bool { return p.Term <= 1 && p.Last <= 1 }

// hasElectionElsewhere reports that the group is new at the peer, but another group there has had an election. Term and Last of a new
// group are otherwise equal. Earlier releases do not say it, and take such an answer for that of a new group.
//
// The answer has to say this by itself, whatever was asked: the question may come from the process before this one, with another log.
func (p PeerPosition) hasElectionElsewhere() bool { return p.isNew() && p.Term != p.Last }

var errDirectoryLost = errors.New("the data directory is empty, and the cluster has begun")

// decideEmptyLog decides between a new cluster and a lost directory, and reports whether the group can start.
func (r *Startup) decideEmptyLog() bool {
	d, n := r.driver, r.driver.Node
	refusal, dials := n.Process.Refusal()
	switch {
	case refusal != "" && dials && n.life.Load().end.Load() == nil:
		_ = n.EndLife(d.ID, errDirectoryLost)
		return false
	case d.beginsEmpty():
		// The node is to join. The group starts only when a leader calls, so that until then this process can still switch to another
		// life.
		return r.contacted.Load()
	case refusal != "":
		// The peer does not look for this member here, so it may be of another cluster.
	case !r.heardOfOlderCluster() && len(r.silentFounders()) == 0 && len(r.silentJoiners()) == 0:
		r.answerAll()
		return true
	case !r.heardOfElection():
		r.newUntil = r.now
	case d.Created || !n.isLogEmpty():
		d.latecomer.Store(true) // the log of this life is whole
		return true
	case r.now-r.newUntil >= int64(lateTimeouts*n.ElectionTicks):
		_ = n.EndLife(d.ID, errDirectoryLost)
		return false
	}
	r.ask(KindAskTerm, nil, none) // also those that have answered: they may have begun by now
	r.logMissing()
	r.countTick()
	return false
}

// answerAll tells every peer that nothing has happened here, at the last moment at which that is true. Their questions may have come
// while this node could not answer, and the first election does not wait until they ask again.
func (r *Startup) answerAll() {
	for _, id := range r.peers() {
		if err := r.driver.serveTerm(id); err != nil {
			r.driver.Log.Debug("peer not answered", "peer", id, "err", err)
		}
	}
}

// endLifeIfRefused ends the life if the group has started empty and the cluster knows this member with another directory. It reports
// whether it did. A leader may call a node just before it refuses that node, and then no snapshot ever comes.
func (d *Driver) endLifeIfRefused() bool {
	if d.Applier.Applied() > 0 {
		return false
	}
	log := d.Node.Wal()
	// A log with entries of another group is not the empty one of a lost directory, and the peer may only lag.
	hasEntries := func(id uint64) bool { return log.Group(id).LastIndex() > 0 }
	if refusal, dials := d.Node.Process.Refusal(); refusal == "" || !dials || slices.ContainsFunc(log.Groups(), hasEntries) {
		return false
	}
	d.Fail(d.Node.EndLife(d.ID, errDirectoryLost))
	return true
}

func (n *Node) isLogEmpty() bool { return len(n.Wal().Groups()) == 0 }

// KnowsElection reports whether the log has an election of any group.
func (n *Node) KnowsElection() bool {
	log := n.Wal()
	return slices.ContainsFunc(log.Groups(), func(id uint64) bool { return log.Group(id).State().Term > bootstrapTerm })
}

// heardOfElection reports whether a peer has shown that the cluster runs, with an answer or by refusing this node.
func (r *Startup) heardOfElection() bool {
	for _, p := range r.positions.get() {
		if !p.isNew() {
			return true
		}
	}
	return r.heardOfOlderCluster()
}

// heardOfOlderCluster reports whether the cluster may have been founded before this process started.
func (r *Startup) heardOfOlderCluster() bool {
	for id, p := range r.positions.get() {
		if !p.isNew() && !r.wasNew.get()[id] {
			return true
		}
	}
	refusal, _ := r.driver.Node.Process.Refusal()
	return refusal != "" || r.driver.removal.Load() != nil
}

// silentFounders returns the other first members that have not answered that nothing has happened. A member in a later life never
// answers that, so a log that already has another group does not wait for it.
func (r *Startup) silentFounders() []uint64 {
	n := r.driver.Node
	return slices.DeleteFunc(OtherVoters(r.driver.firstVoters(), n.ID()), func(id uint64) bool {
		isLater := func(peer uint64) bool { return peer != id && lifeid.Same(peer, id) }
		return r.wasNew.get()[id] || !n.isLogEmpty() && slices.ContainsFunc(n.Network.Peers(), isLater)
	})
}

// silentJoiners returns those of Options.Joining whose answer a first member still waits for.
func (r *Startup) silentJoiners() (ids []uint64) {
	if r.driver.Created {
		return nil // the log of the first group says who begins with it
	}
	connected := lifeid.Members(r.driver.Node.Network.Peers())
	for _, id := range r.driver.Node.Joining {
		if !r.wasNew.get()[id] && (r.PatienceTicks() > 0 || slices.Contains(connected, id)) {
			ids = append(ids, id)
		}
	}
	return ids
}

// PatienceTicks returns for how many more ticks nodes are waited for that cannot be reached.
func (r *Startup) PatienceTicks() int64 {
	n := r.driver.Node
	return r.startedAt + int64(n.JoinTimeouts*n.ElectionTicks) - n.Peers.Ticks()
}

// saysNothingHappened reports whether a group with an empty log may answer that nothing has happened. A first member first waits for
// the joining nodes that it knows of. So an objection that one first member has heard holds up all of them.
func (r *Startup) saysNothingHappened() bool {
	return r != nil && r.driver.Node.Ending() == nil && (r.driver.beginsEmpty() || !r.heardOfOlderCluster() && len(r.silentJoiners()) == 0)
}
