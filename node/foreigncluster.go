package node

import (
	"fmt"
	"slices"
	"time"

	"github.com/connectraft/connect/internal/raft/drive"
	"github.com/connectraft/connect/internal/raft/lifeid"
)

// Whether a first member with an empty directory begins a new cluster.
//
// It looks the same whether the cluster is new, or lives and this directory was lost. A second cluster of the
// same name takes writes that are not found again, so the node asks every node that its options name, and
// begins only when
//
//  1. no node refuses it, as removed or for its other directory, and none says that anything has happened;
//  2. the other first members say that nothing has (founding.go of package drive has why all of them must);
//  3. each of Options.Others, the nodes that joined or are to join, says the same, or was out of reach for
//     joinTimeouts.
//
// The third is a compromise. When the first members were replaced, only those that joined know the cluster,
// and they may be down just now. But a file may also name machines that are not installed yet, and these must
// not hold a new cluster up for ever. So a node that can be reached is waited for however long its answer
// takes, and one that cannot is given the time of a restart. A first member tells the others that nothing
// has happened only when it would begin itself as far as 1 and 3 go: what one of them has found out counts for all.

// joinTimeouts is for how many election timeouts a new cluster waits for nodes that are to join and cannot be
// reached: 15 s with the defaults.
const joinTimeouts = 15

// A cluster that was begun beside one that lives
//
// All nodes that know better may have been out of reach, or in no file that this node has. They find it once they
// run: they dial the members of their own cluster and the nodes of their options. So for doubtTime after this node
// has begun a new cluster it listens to nodes that are no members of it. When one refuses this node, or tells of
// members without it, the life of this node is over. What was written here stays on the disk, beside the next log.
//
// A member of an old cluster does not go by this: a stranger with a wrong address in its file must not stop it. Nor
// does one that was just removed and has not applied that: such a node has no leader for long, and hears of it otherwise
// (membershipLoop.askWhetherRemoved), hence doubtTimeouts. A node that was a member and has left is no stranger: it may have seen
// this one leave, and not that it was added again.
const (
	doubtTime     = time.Hour
	doubtTimeouts = 2 // election timeouts for which a contradiction must last
)

// checkForeignCluster stops groups that this node has begun by mistake.
func (s *membershipLoop) checkForeignCluster() {
	s.node.groups.each(func(g *Group) {
		why := g.contradiction()
		since, known := s.contradictedSince[g.id]
		switch {
		case why == "":
			delete(s.contradictedSince, g.id)
		case !known:
			s.contradictedSince[g.id] = time.Now()
		case time.Since(since) >= doubtTimeouts*s.node.drive.ElectionTimeout():
			delete(s.contradictedSince, g.id)
			g.giveUp(why)
		}
	})
}

// contradiction returns what a node that is no member says against a group that was begun here a while ago, and asks
// those that have said nothing yet.
func (g *Group) contradiction() string {
	n, begun := g.node, g.founded.Load()
	if begun == nil || time.Since(*begun) > doubtTime || g.leader() == 0 || g.drive.NodeRemoved() ||
		g.drive.Failure() != nil {
		return ""
	}
	now := g.drive.Applier.Membership()
	isStranger := func(id uint64) bool { return !drive.IsMember(now.State, id) && !slices.Contains(now.Removed, id) }
	if why := n.refusals.byStranger(isStranger); why != "" {
		return why
	}
	told := g.drive.Startup.Load().Positions()
	for _, id := range n.transport.Peers() {
		p, answered := told[id]
		switch {
		case !isStranger(id):
		case !answered:
			if err := n.transport.Send(id, g.id, drive.KindAskTerm, nil); err != nil {
				g.log.Debug("peer not asked", "peer", id, "err", err)
			}
		case len(p.Members.GetVoters()) > 0 && !drive.IsMember(p.Members, n.id()) && g.mayHaveBeenIn(id):
			return fmt.Sprintf("node %d tells that the voters are %s", lifeid.Member(id), listed(p.Members.GetVoters()))
		}
	}
	return ""
}

// mayHaveBeenIn reports whether this node can be a former member of the cluster of a stranger. A cluster that has only first
// members, and remembers no removal, began apart from this one and is no reason to stop.
func (g *Group) mayHaveBeenIn(stranger uint64) bool {
	a, ok := g.membersAt(stranger)
	return ok && !a.Now.neverGrew() && (len(a.Unplaced) < len(a.Now.all()) || len(a.Now.Removed) > 0)
}

// giveUp stops a group that was begun by mistake.
func (g *Group) giveUp(why string) {
	g.drive.Fail(g.node.drive.EndLife(g.id, fmt.Errorf("this node began a new cluster while another one of this name lives, "+
		"and what was written here is not there: %s", why)))
}
