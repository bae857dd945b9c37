package drive

import (
	"time"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
)

// Leaderless reports whether the group has no leader and does not expect one soon. Right after a transfer or the
// leader's death it does expect one, so the node still serves and calls wait: an election takes a few round trips if
// a majority of the voters is alive. It expects none if this node has not caught up, does not hear a majority, or has
// had no leader for an election timeout.
func (g *Group) Leaderless() bool {
	if g.Leader.Load() != raft.None { // read only once: a new leader may appear during the checks below
		return false
	}
	return !g.CaughtUp.Load() || g.Node.Peers.Ticks()-g.LeaderSince.Load() >= int64(g.Node.ElectionTicks) ||
		!g.hasLiveQuorum(g.Applier.Membership().ConfState)
}

// LeaderIsOverdue reports whether the group has had no leader on this node for longer than a usual election takes: an election
// timeout, or two after the start of the group.
func (g *Group) LeaderIsOverdue() bool {
	if g.Leader.Load() != raft.None || !g.Started.Load() {
		return false
	}
	now, timeout := g.Node.Peers.Ticks(), int64(g.Node.ElectionTicks)
	return now-g.LeaderSince.Load() >= timeout && now-g.startedAt.Load() >= 2*timeout
}

// hasLiveQuorum reports whether the voters that were heard within the last election timeout can elect a leader.
func (g *Group) hasLiveQuorum(members *pb.ConfState) bool {
	return IsQuorum(members, func(id uint64) bool { return id == g.Node.ID() || g.Node.Peers.Alive(id) })
}

// electionSyncs is how many fsyncs an election may take. The candidate stores its vote before it asks, and a voter before it
// answers, each after the fsync that is in progress.
const electionSyncs = 4

// awaitsVotes reports whether to hold raft's election timer, because this term's election may still be waiting for
// slow disks. Otherwise raft would start a new election every one to two election timeouts, each before the votes of
// the previous one are durable. The timer is never held while a majority syncs within a quarter of an election
// timeout. Nor is it held once the term has had a leader: that election is over, and a leader that falls silent must
// be replaced without delay.
//
// To raft this is a slow clock, and its safety depends on no clock. The promise to a leader (lease.go of package
// replica) is counted separately from raft's timer, and the timer is held only while there is no leader.
func (d *Driver) awaitsVotes() bool {
	if d.Leader.Load() != raft.None || d.lastLeaderTerm == d.Term.Load() {
		return false
	}
	n, members := d.Node, d.core.Members()
	limit := (time.Duration(n.Peers.Ticks()-d.termSince)*n.Tick + n.ElectionTimeout()) / electionSyncs
	hadTime := func(id uint64) bool {
		if id == n.ID() {
			return n.Disk.slowest.Load() <= int64(limit)
		}
		return n.Peers.SyncsWithin(id, limit)
	}
	return !IsQuorum(members, hadTime) && d.hasLiveQuorum(members)
}
