package drive

import (
	"errors"
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/raft/lifeid"
)

// The empty log of a first member is that of a new cluster, or it was lost as a whole. Only the others can tell.
//
// If an earlier log of this member had voted or acknowledged, another first member would have a higher term on its disk: a candidate
// stores its term before it asks. So the log is new when all of them have said, at any time since this process began, that nothing
// has happened, and no other node knows better (node/foreigncluster.go). Fewer answers would not do: the one that is missing may be that
// candidate.
//
// Whoever hears that something has happened knows that a majority has begun, and comes in as a later life.
//
// All groups share the log, so this is decided once, by the first group that begins. While the log has nothing of any group, an
// answer counts only if the peer knows of no election in any of them. After that no earlier log has promised anything, and a group that is late begins empty. Were it to end
// the life, members that are each late in another group could end a majority.

// lateTimeouts is for how many election timeouts a first member still waits for answers when others have begun. They have heard this
// node, so its own answers are as a rule on their way.
const lateTimeouts = 2

// Position is how far a peer has come.
type Position struct {
	Term, Last uint64
	Members    *pb.ConfState // as the peer knows them, nil = it does not tell
}

// isNew reports that nothing has happened at the peer yet, not even an election.
func (p Position) isNew() bool { return p.Term <= 1 && p.Last <= 1 }

// hasElectionElsewhere reports that the group is new at the peer, but another group there has had an election. Term and Last of a new
// group are otherwise equal. Earlier releases do not say it, and take such an answer for that of a new group.
//
// The answer has to say this by itself, whatever was asked: the question may come from the process before this one, with another log.
func (p Position) hasElectionElsewhere() bool { return p.isNew() && p.Term != p.Last }

var errDirectoryLost = errors.New("the data directory is empty, and the cluster has begun")

// found finds out what an empty log means, and reports whether the group can begin.
func (r *Repair) found() bool {
	d, n := r.driver, r.driver.Node
	refusal, dials := n.Process.Refusal()
	switch {
	case refusal != "" && dials && n.life.Load().end.Load() == nil:
		_ = n.EndLife(d.ID, errDirectoryLost)
		return false
	case d.beginsEmpty():
		// It is to join. It does not begin before it is needed, so that this process can still go on with another life.
		return r.called.Load()
	case refusal != "":
		// The peer does not look for this member here, so it may be of another cluster.
	case !r.knowsBetter() && len(r.unanswered()) == 0 && len(r.unheard()) == 0:
		return true
	case !r.knowsBegun():
		r.newUntil = r.now
	case d.Created || !n.isLogEmpty():
		d.latecomer.Store(true) // the log of this life is whole
		return true
	case r.now-r.newUntil >= int64(lateTimeouts*n.ElectionTicks):
		_ = n.EndLife(d.ID, errDirectoryLost)
		return false
	}
	r.ask(KindAskTerm, nil, none) // also those that have answered: they may have begun by now
	r.tellMissing()
	r.endTurn()
	return false
}

// endsRefused ends the life, and reports that, if the group has begun empty and the cluster knows this member with another
// directory. A leader may call a node just before it refuses it, and no snapshot ever comes then.
func (d *Driver) endsRefused() bool {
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

// knowsElection reports whether the log has an election of any group.
func (n *Node) knowsElection() bool {
	log := n.Wal()
	return slices.ContainsFunc(log.Groups(), func(id uint64) bool { return log.Group(id).State().Term > bootstrapTerm })
}

// knowsBegun reports whether another node has told that the cluster has begun: with an answer, or by refusing this one.
func (r *Repair) knowsBegun() bool {
	for _, p := range r.terms.get() {
		if !p.isNew() {
			return true
		}
	}
	return r.knowsBetter()
}

// knowsBetter reports whether the cluster may have begun before this process did.
func (r *Repair) knowsBetter() bool {
	for id, p := range r.terms.get() {
		if !p.isNew() && !r.wasNew.get()[id] {
			return true
		}
	}
	refusal, _ := r.driver.Node.Process.Refusal()
	return refusal != "" || r.driver.removal.Load() != nil
}

// unanswered returns the other first members that have not said that nothing has happened. One that has gone on as a later life
// never will, so a log that has another group does not wait for it.
func (r *Repair) unanswered() []uint64 {
	n := r.driver.Node
	return slices.DeleteFunc(OtherVoters(r.driver.firstVoters(), n.ID()), func(id uint64) bool {
		isLater := func(peer uint64) bool { return peer != id && lifeid.Same(peer, id) }
		return r.wasNew.get()[id] || !n.isLogEmpty() && slices.ContainsFunc(n.Network.Peers(), isLater)
	})
}

// unheard returns those of Options.Joining whose answer a first member still waits for.
func (r *Repair) unheard() (ids []uint64) {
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
func (r *Repair) PatienceTicks() int64 {
	n := r.driver.Node
	return r.begun + int64(n.JoinTimeouts*n.ElectionTicks) - n.Peers.Ticks()
}

// saysNothingHappened reports whether a group with an empty log tells a peer so. A first member does when it would begin itself, as
// far as the nodes go that are to join: what one of them has found out counts for all.
func (r *Repair) saysNothingHappened() bool {
	return r != nil && r.driver.Node.Ending() == nil && (r.driver.beginsEmpty() || !r.knowsBetter() && len(r.unheard()) == 0)
}
