package node

import (
	"fmt"
	"slices"
	"time"

	"github.com/connectraft/connect/internal/raft/drive"
	"github.com/connectraft/connect/internal/raft/lifeid"
)

// When an initial member with an empty directory starts a new cluster
//
// An empty directory looks the same whether the cluster is new, or exists and this directory was lost. A
// second cluster of the same name would accept writes that are later lost. So the node asks every node
// that its options name, and starts a cluster only when
//
//  1. no node refuses it (as removed, or as known with another directory), and no node reports any
//     history;
//  2. all other initial members report no history (founding.go of package drive explains why all must);
//  3. each of Options.Others, the nodes that joined or will join, reports no history too, or was
//     unreachable for joinTimeouts.
//
// The third rule is a compromise. If the initial members were replaced, only the nodes that joined know
// the cluster, and they may be down just now. But a file may also name machines that are not installed
// yet, and those must not block a new cluster for ever. So the node waits without limit for the answer
// of a reachable node, and gives an unreachable node the time of a restart. An initial member reports
// "no history" to the others only when rules 1 and 3 hold for itself, so what one of them finds out
// stops all of them.

// joinTimeouts is how many election timeouts a new cluster waits for unreachable nodes of
// Options.Others: 15 s with the defaults.
const joinTimeouts = 15

// When a cluster was started beside an existing one
//
// All nodes of the existing cluster may have been unreachable, or missing from this node's file. They
// find this node once they run, because they dial the members of their own cluster and the nodes of
// their options. So for foreignWatchTime after this node has started a new cluster, it listens to
// strangers: nodes that are not members. If a stranger refuses this node, or reports a membership
// without it, this node's life ends. What was written here stays on the disk, beside the next log.
//
// A member of an older cluster ignores strangers, so that a wrong address in a stranger's file cannot
// stop it. The rule must not stop a member that was just removed and has not applied the removal,
// either. Such a member soon has no leader, and learns of its removal from
// membershipLoop.askWhetherRemoved; hence contradictionTimeouts. A former member is not a stranger: it
// may have seen this node leave, and not seen that it was added again.
const (
	foreignWatchTime      = time.Hour
	contradictionTimeouts = 2 // election timeouts for which a contradiction must last
)

// checkForeignCluster stops groups that this node has started by mistake.
func (s *membershipLoop) checkForeignCluster() {
	s.node.groups.each(func(g *Group) {
		why := g.contradiction()
		since, known := s.contradictedSince[g.id]
		switch {
		case why == "":
			delete(s.contradictedSince, g.id)
		case !known:
			s.contradictedSince[g.id] = time.Now()
		case time.Since(since) >= contradictionTimeouts*s.node.drive.ElectionTimeout():
			delete(s.contradictedSince, g.id)
			g.giveUp(why)
		}
	})
}

// contradiction returns a stranger's evidence that a recently founded group was started by mistake, ""
// if there is none. It also asks the strangers that have not answered yet.
func (g *Group) contradiction() string {
	n, begun := g.node, g.founded.Load()
	if begun == nil || time.Since(*begun) > foreignWatchTime || g.leader() == 0 || g.drive.NodeRemoved() ||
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

// mayHaveBeenIn reports whether this node can be a former member of a stranger's cluster. A cluster that
// has only its initial members, and remembers no removal, started independently of this one and is no
// reason to stop.
func (g *Group) mayHaveBeenIn(stranger uint64) bool {
	a, ok := g.membersAt(stranger)
	return ok && !a.Now.neverGrew() && (len(a.Unplaced) < len(a.Now.all()) || len(a.Now.Removed) > 0)
}

// giveUp stops a group that was started by mistake.
func (g *Group) giveUp(why string) {
	g.drive.Fail(g.node.drive.EndLife(g.id, fmt.Errorf("this node began a new cluster while another one of this name lives, "+
		"and what was written here is not there: %s", why)))
}
