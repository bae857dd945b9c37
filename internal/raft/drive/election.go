package drive

import (
	"time"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
)

// Leaderless reports whether the group has no leader and does not count on one. It counts on one, and this node still serves,
// when the leadership was just handed over or the leader has just died: calls wait for the next leader. An election takes a
// few round trips if a majority of the voters is alive, so a node that is cut off from them, or has had no leader for an
// election timeout, does not count on it.
func (g *Group) Leaderless() bool {
	if g.Leader.Load() != raft.None { // looked at once: the next leader may come while the rest is
		return false
	}
	return !g.CaughtUp.Load() || g.Node.Peers.Ticks()-g.LeaderSince.Load() >= int64(g.Node.ElectionTicks) ||
		!g.hearsMajority(g.Applier.Membership().State)
}

// LeaderIsOverdue reports whether the group has had no leader on this node for longer than a usual election takes: an election
// timeout, or two after the start of the group.
func (g *Group) LeaderIsOverdue() bool {
	if g.Leader.Load() != raft.None || !g.Begun.Load() {
		return false
	}
	now, timeout := g.Node.Peers.Ticks(), int64(g.Node.ElectionTicks)
	return now-g.LeaderSince.Load() >= timeout && now-g.begunAt.Load() >= 2*timeout
}

// hearsMajority reports whether the voters that were heard within the last election timeout can elect a leader.
func (g *Group) hearsMajority(members *pb.ConfState) bool {
	return IsMajority(members, func(id uint64) bool { return id == g.Node.ID() || g.Node.Peers.Alive(id) })
}

// electionSyncs is how many syncs an election may take. The candidate stores its vote before it asks, and a voter before it
// answers, each after the sync that is under way.
const electionSyncs = 4

// awaitsVotes reports whether raft's election timer stands still, because the election of this term may still wait for slow disks.
// Raft would begin the next election after one to two election timeouts, and so on for ever, each before the votes are durable.
// The timer never stands while a majority syncs within a quarter of an election timeout. Nor does it stand once the term has had a
// leader: that election is over, and a leader that falls silent must be replaced without delay.
//
// To raft this is a slow clock, and its safety depends on no clock. Promises to a leader (lease.go of package replica) are counted
// apart from raft's timer, and the timer stands only while there is no leader.
func (d *Driver) awaitsVotes() bool {
	if d.Leader.Load() != raft.None || d.decided == d.Term.Load() {
		return false
	}
	n, members := d.Node, d.core.Members()
	limit := (time.Duration(n.Peers.Ticks()-d.termSince)*n.Tick + n.ElectionTimeout()) / electionSyncs
	hadTime := func(id uint64) bool {
		if id == n.ID() {
			return n.Disk.slowest.Load() <= int64(limit)
		}
		return n.Peers.syncsWithin(id, limit)
	}
	return !IsMajority(members, hadTime) && d.hearsMajority(members)
}
