package drive

import (
	"slices"

	"github.com/connectraft/connect/internal/engine/raft/replica"
)

// PeerDown handles a hint that the process of a peer has died: the groups that it leads start an early election.
//
// Only the first hint for each run of the peer counts. A second one proves that the first was wrong, as it is for a peer behind an
// unreliable proxy. Any goroutine may call PeerDown.
func (n *Node) PeerDown(peer uint64) {
	known := (*n.Peers.known.Load())[peer]
	if known == nil {
		return
	}
	run := known.run.Load()
	if known.suspectedRun.Swap(run) == run {
		return
	}
	n.Logger.Info("peer's process is probably down", "peer", peer)

	// All followers see the connections close at the same time. In contrast, they notice a silent leader up to a tick apart.
	informed := slices.DeleteFunc(slices.Clone(n.Network.Peers()), n.mayIgnorePreVotes)
	n.Process.Each(func(g *Group) { g.Suspect(peer, informed...) })
}

// mayIgnorePreVotes reports whether a connected peer has stopped responding, or still withholds its votes after its start.
func (n *Node) mayIgnorePreVotes(peer uint64) bool {
	_, age := n.Peers.Run(peer)
	return n.MissedHeartbeats(peer) || age <= int64(n.ElectionTicks)
}

// Suspect starts an early election if peer is the group's leader. A replica that could not lead now only votes.
// See replica.Replica.Suspect for informed.
func (g *Group) Suspect(peer uint64, informed ...uint64) {
	if g.Leader.Load() != peer {
		return
	}
	g.Do(func(r *replica.Replica) {
		mayCampaign := !g.Removal.NodeRemoved() && !g.Node.Disk.Stalled.Load() && !g.driver.inBlockingSnapshot() && !g.IsOutvoted()
		r.Suspect(peer, mayCampaign, informed...)
	})
}
