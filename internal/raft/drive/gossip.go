package drive

import (
	"cmp"
	"encoding/binary"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/connectraft/connect/internal/raft/apply"
	"github.com/connectraft/connect/internal/raft/placement"
	"github.com/connectraft/connect/internal/shard"
	"github.com/connectraft/connect/internal/system/codec"
)

// KindGossip is the frame in which a node of a sharded cluster sends its placement.Report to each peer: every gossipInterval, at
// the first tick after a change, and immediately when it becomes the leader of a shard. Each report replaces the previous one, so a lost frame only delays the shard map. Reports are
// built from what the groups have published, and therefore wake no quiesced group.
//
// All numbers are uvarints. A list starts with its length, which is at most shard.CountMax. Trailing bytes are ignored.
//
//	report:  u8 disk full │ list of replica │ list of { replica ID │ silence, ns }
//	replica: group │ version │ term │ leader │ applied │ snapshot bytes │ caught up, 0 or 1 │ lists of voters, learners, outgoing voters

const gossipInterval = time.Second

// gossip is a node's state for the shard map. Only the first event loop uses the non-atomic fields.
type gossip struct {
	shardMap atomic.Pointer[placement.Map]
	// hasNewPeer is set when a peer comes up, so that it gets a report at the next tick.
	hasNewPeer atomic.Bool
	// loop is the first event loop. isUrgent is set if it must update the gossip without waiting for a tick.
	loop     *Loop
	isUrgent atomic.Bool
	// report is the last report that was sent, sentAt is its tick, and sentStates is what it was built from.
	report     *placement.Report
	sentAt     int64
	sentStates []replicaState
}

// replicaState is the part of a replica's state whose changes are gossiped without waiting for gossipInterval.
type replicaState struct {
	group        *Group
	membership   *apply.Membership
	term, leader uint64
	caughtUp     bool
}

// ShardMap returns this node's view of where the shards are. Any goroutine may call it.
func (n *Node) ShardMap() *placement.Map {
	if m := n.gossip.shardMap.Load(); m != nil {
		return m
	}
	return &placement.Map{}
}

// Silence returns how long this run of the node has not heard from a replica. It is 0 for a live peer and for the node itself.
func (n *Node) Silence(id uint64) time.Duration {
	if id == n.ID() || n.Peers.Alive(id) {
		return 0
	}
	// For a peer that was never heard, the silence began with this run.
	return time.Duration(cmp.Or(n.Peers.ticksSinceHeartbeat(id), n.Peers.Ticks())) * n.Tick
}

// gossipSoon makes the first event loop call updateGossip in its next iteration, so that dispatchers find a new leader without delay.
// Any goroutine may call it.
func (n *Node) gossipSoon() {
	if !n.gossip.isUrgent.Swap(true) {
		n.gossip.loop.env.Kick()
	}
}

// updateGossip sends this node's report if it is due, and updates the shard map.
func (n *Node) updateGossip() {
	if n.Shards.Count == 0 || n.Failed.Load() {
		return
	}
	s, states, now := &n.gossip, n.replicaStates(), n.Peers.Ticks()
	isFull := n.Disk.RejectsWrites() || n.Memory.isFull()
	hasChanged := s.report == nil || s.report.DiskFull != isFull || !slices.Equal(states, s.sentStates)
	if s.hasNewPeer.Swap(false) || hasChanged || time.Duration(now-s.sentAt)*n.Tick >= gossipInterval {
		s.report, s.sentAt, s.sentStates = n.newReport(states, isFull), now, states
		payload := encodeGossip(s.report)
		for _, peer := range n.Network.Peers() {
			_ = n.Network.SendUrgent(peer, 0, KindGossip, payload)
		}
	}

	reports := map[uint64]*placement.Report{n.ID(): s.report}
	for id, known := range *n.Peers.known.Load() {
		if !known.alive.Load() {
			known.shardReport.Store(nil)
		} else if r := known.shardReport.Load(); r != nil {
			reports[id] = r
		}
	}
	if m := n.ShardMap(); !maps.Equal(reports, m.Nodes) {
		next := m.Next(maps.Clone(reports)) // the clone keeps reports off the heap in all other ticks
		s.shardMap.Store(next)
		for _, id := range shard.Groups(n.Shards.Count) {
			if dispatcher := n.dispatchers[id]; dispatcher != nil && next.Shards[id].Leader != m.Shards[id].Leader {
				dispatcher.Events.Post(Event{Kind: EventStep})
			}
		}
	}
}

// replicaStates returns the states of the local shard replicas, sorted by group.
func (n *Node) replicaStates() []replicaState {
	states := make([]replicaState, 0, len(n.gossip.sentStates))
	n.Process.Each(func(g *Group) {
		if !n.IsShard(g.ID) {
			return
		}
		s := replicaState{group: g, membership: g.Applier.Membership(), caughtUp: g.CaughtUp.Load() && !g.Rebuilder.IsActive()}
		// The term of a stopped or removed replica may be higher than the leader's, and would never be corrected.
		if g.Failure() == nil && IsMember(s.membership.ConfState, n.ID()) {
			s.term, s.leader = g.Term.Load(), g.Leader.Load()
		}
		states = append(states, s)
	})
	slices.SortFunc(states, func(a, b replicaState) int { return cmp.Compare(a.group.ID, b.group.ID) })
	return states
}

func (n *Node) newReport(states []replicaState, isFull bool) *placement.Report {
	report := &placement.Report{DiskFull: isFull, Silence: map[uint64]time.Duration{}}
	for _, s := range states {
		r := placement.Replica{Shard: ShardOf(s.group.ID, s.membership), Applied: s.group.Applier.Applied()}
		r.Term, r.Leader, r.CaughtUp = s.term, s.leader, s.caughtUp
		if meter, ok := s.group.SnapshotSender.(SnapshotMeter); ok {
			r.SnapshotBytes = meter.IncomingSnapshotBytes()
		}
		report.Replicas = append(report.Replicas, r)
	}
	for _, id := range n.Process.Members() {
		if silence := n.Silence(id); silence > 0 {
			report.Silence[id] = silence
		}
	}
	return report
}

// ShardOf converts a shard's membership. The result has no term and no leader.
func ShardOf(group uint64, m *apply.Membership) placement.Shard {
	c := m.ConfState // raft sorts each list
	return placement.Shard{Group: group, Version: m.Version, Voters: c.GetVoters(), Learners: c.GetLearners(), Outgoing: c.GetVotersOutgoing()}
}

// SnapshotMeter is implemented by a SnapshotSender that measures its transfers.
type SnapshotMeter interface {
	// IncomingSnapshotBytes returns placement.Replica.SnapshotBytes.
	IncomingSnapshotBytes() uint64
}

// HandleGossip stores a peer's report. The next tick adds it to the shard map, unless the peer is a new leader.
func (n *Node) HandleGossip(from uint64, payload []byte) error {
	report, err := decodeGossip(payload)
	if err != nil {
		return err
	}
	// A misconfigured peer may report other groups. Dropping them limits the map to Shards.Count shards.
	report.Replicas = slices.DeleteFunc(report.Replicas, func(r placement.Replica) bool { return !n.IsShard(r.Group) })
	if known := (*n.Peers.known.Load())[from]; known != nil {
		known.shardReport.Store(report)
	}
	shards := n.ShardMap().Shards
	if slices.ContainsFunc(report.Replicas, func(r placement.Replica) bool { return r.Leader == from && shards[r.Group].Leader != from }) {
		n.gossipSoon()
	}
	return nil
}

func encodeGossip(report *placement.Report) []byte {
	b := []byte{0}
	if report.DiskFull {
		b[0] = 1
	}
	put := func(numbers ...uint64) {
		for _, number := range numbers {
			b = binary.AppendUvarint(b, number)
		}
	}
	put(uint64(len(report.Replicas)))
	for _, r := range report.Replicas {
		var caughtUp uint64
		if r.CaughtUp {
			caughtUp = 1
		}
		put(r.Group, r.Version, r.Term, r.Leader, r.Applied, r.SnapshotBytes, caughtUp)
		for _, ids := range [][]uint64{r.Voters, r.Learners, r.Outgoing} {
			put(uint64(len(ids)))
			put(ids...)
		}
	}
	put(uint64(len(report.Silence)))
	for _, id := range sortedKeys(report.Silence) {
		put(id, uint64(report.Silence[id]))
	}
	return b
}

func decodeGossip(payload []byte) (*placement.Report, error) {
	d := codec.NewReader(payload)
	length := func() uint64 {
		n := d.Uvarint()
		if n > shard.CountMax {
			d.Fail()
			return 0
		}
		return n
	}
	ids := func() []uint64 {
		var list []uint64
		for range length() {
			list = append(list, d.Uvarint())
		}
		return list
	}
	report := &placement.Report{DiskFull: d.U8() != 0, Silence: map[uint64]time.Duration{}}
	for range length() {
		var r placement.Replica
		r.Group, r.Version, r.Term, r.Leader = d.Uvarint(), d.Uvarint(), d.Uvarint(), d.Uvarint()
		r.Applied, r.SnapshotBytes, r.CaughtUp = d.Uvarint(), d.Uvarint(), d.Uvarint() != 0
		r.Voters, r.Learners, r.Outgoing = ids(), ids(), ids()
		report.Replicas = append(report.Replicas, r)
	}
	for range length() {
		id := d.Uvarint()
		report.Silence[id] = time.Duration(d.Uvarint())
	}
	if d.Failed() {
		return nil, ErrFrame
	}
	return report, nil
}
