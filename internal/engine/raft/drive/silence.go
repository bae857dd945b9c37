package drive

import (
	"math"
	"slices"
	"sync/atomic"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/slow"
)

// A leader is cut off while its quorum is silent. It keeps its role, so that a pause of its followers costs no election. But they may
// still hear it, so it lets them replace it: it sends no raft heartbeats or entries, and marks its node heartbeats, which they then
// treat as missed. To raft this is message loss, and a candidate still needs a quorum of pre-votes.

// peerSilence tracks the missed node heartbeats of one peer.
type peerSilence struct {
	// heardAt is the clocks.Moment.Mono of the last heartbeat, and reachedAt that of the last one without slow.Report.CutOff.
	heardAt, reachedAt atomic.Int64
	silence            slow.Silence
	// limit is the last result of silence.Tick. Only the first event loop uses it.
	limit time.Duration
	// isMissed is the slow.Report.CutOff to send to the peer. The peer stays missed until its next heartbeat, even if the limit rises.
	isMissed atomic.Bool
	// wasSuspected is set if the peer was suspected as a leader since its last heartbeat.
	wasSuspected atomic.Bool
}

// recordGap raises the silence limit of a peer, so that one follower's trouble does not delay failover. If the gap has caused a false
// alarm, it raises all limits, because the next leader may pause for the same reason. With shards, the other nodes already
// lead, so their own gaps show whether leading makes them pause.
func (n *Node) recordGap(from *peer, gap time.Duration) {
	mayAffectNextLeader := from.wasSuspected.Load() && n.Shards.Count == 0
	for _, p := range *n.Peers.known.Load() {
		if p == from || mayAffectNextLeader || from.isMissed.Load() {
			p.silence.RecordGap(gap, n.ElectionTimeout())
		}
	}
}

// SuspectSilentLeaders starts an early election in each group whose leader has missed its node heartbeats while a quorum has not, and
// returns these groups. Like PeerDown, this is only a hint. It also updates View.CutOff. It must be called once per tick, or never.
func (n *Node) SuspectSilentLeaders() (suspecting []*Group) {
	now, peers, minLimit := n.Clock.Now().Mono, *n.Peers.known.Load(), slow.MinSilence(n.Tick, n.ElectionTimeout())
	isSilent := func(p *peer, limit time.Duration) bool {
		return p.alive.Load() && time.Duration(now-p.reachedAt.Load()) >= limit
	}
	isHeard := func(id uint64) bool {
		p := peers[id]
		return id == n.ID() || p != nil && p.alive.Load() && !isSilent(p, p.limit)
	}
	hasLatePeer, shortestLimit := false, time.Duration(math.MaxInt64)
	for _, p := range peers {
		p.limit = p.silence.Tick(time.Duration(now), n.Tick, n.ElectionTimeout())
		hasLatePeer = hasLatePeer || isSilent(p, minLimit)
		if p.alive.Load() {
			shortestLimit = min(shortestLimit, p.limit)
		}
	}
	if !hasLatePeer && !n.Peers.mayBeCutOff {
		return nil
	}
	n.markCutOffLeaders(now, shortestLimit)
	n.Process.Each(func(g *Group) {
		id := g.Leader.Load()
		leader := peers[id]
		if leader == nil || !g.Started.Load() {
			return
		}
		limit := leader.limit
		if n.Peers.Ticks() < g.hasCandidateUntil.Load() {
			limit = minLimit // another member's limit has passed, so this one may reflect only this node's own trouble
		}
		isOtherHeard := func(other uint64) bool { return other != id && isHeard(other) }
		if isSilent(leader, limit) && IsQuorum(g.Applier.Membership().ConfState, isOtherHeard) {
			g.Suspect(id)
			leader.wasSuspected.Store(true)
			suspecting = append(suspecting, g)
		}
	})
	return suspecting
}

// recordCandidate remembers a pre-vote request for the next two ticks. A candidate in an early election repeats it at each tick.
func (d *Driver) recordCandidate(m *pb.Message) {
	if m.GetType() == pb.MsgPreVote {
		d.hasCandidateUntil.Store(d.Node.Peers.Ticks() + 3)
	}
}

// markCutOffLeaders sets View.CutOff in the groups that this node leads and whose quorum has been silent for limit.
func (n *Node) markCutOffLeaders(now int64, limit time.Duration) {
	peers := *n.Peers.known.Load()
	isHeard := func(id uint64) bool {
		p := peers[id]
		isRecent := p != nil && p.alive.Load() && !p.isMissed.Load() && time.Duration(now-p.heardAt.Load()) < limit
		return id == n.ID() || isRecent
	}
	n.Peers.mayBeCutOff = false
	n.Process.Each(func(g *Group) {
		isCutOff := g.IsLeader() && !IsQuorum(g.conf.Load(), isHeard)
		g.CutOff.Store(isCutOff)
		n.Peers.mayBeCutOff = n.Peers.mayBeCutOff || isCutOff
	})
	for id, p := range peers {
		p.isMissed.Store(n.Peers.mayBeCutOff && !isHeard(id))
	}
}

// assertsLeadership reports whether m would end the receiver's early election. A MsgSnap would too, but it must not be dropped.
func assertsLeadership(m *pb.Message) bool {
	return m.GetType() == pb.MsgHeartbeat || m.GetType() == pb.MsgApp
}

// TakeLinkDelay returns by how much the round trips to half of the peers, which complete a quorum, have exceeded their usual duration
// since the last call.
func (p *Peers) TakeLinkDelay() time.Duration {
	var delays []time.Duration
	for _, known := range *p.known.Load() {
		if delay, ok := known.link.TakeDelay(); ok {
			delays = append(delays, delay)
		}
	}
	if len(delays) == 0 {
		return 0
	}
	slices.Sort(delays)
	return delays[(len(delays)-1)/2]
}
