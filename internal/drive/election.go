package drive

import "go.etcd.io/raft/v3"

// Leaderless reports whether the group has no leader and does not count on one. It counts on one, and this node still serves,
// when the leadership was just handed over or the leader has just died: calls wait for the next leader. An election takes a
// few round trips if a majority of the voters is alive, so a node that is cut off from them, or has had no leader for an
// election timeout, does not count on it.
func (g *Group) Leaderless() bool {
	if g.Leader.Load() != raft.None { // looked at once: the next leader may come while the rest is
		return false
	}
	return !g.CaughtUp.Load() || g.Node.Peers.Ticks()-g.LeaderSince.Load() >= int64(g.Node.ElectionTicks) ||
		!isMajority(g.Applier.Membership().State, func(id uint64) bool { return id == g.Node.ID() || g.Node.Peers.Alive(id) })
}
