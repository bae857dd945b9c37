package shards

import (
	"cmp"
	"encoding/binary"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/connectraft/connect/internal/engine/cluster/placement"
	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/engine/raft/drive"
	"github.com/connectraft/connect/internal/engine/shard"
	"github.com/connectraft/connect/internal/system/codec"
)

// drive.KindGossip is the frame in which a node of a sharded cluster sends its placement.Report to each peer: every gossipInterval, at
// the first tick after a change, and immediately when it becomes the leader of a shard. Each report replaces the previous one, so a lost frame only delays the shard map. Reports are
// built from what the groups have published, and therefore wake no quiesced group.
//
// All numbers are uvarints. A list starts with its length, which is at most shard.CountMax. Trailing bytes are ignored.
//
//	report:  u8 disk full │ list of replica │ list of { replica ID │ silence, ns }
//	replica: group │ version │ term │ leader │ applied │ snapshot bytes │ caught up, 0 or 1 │ lists of voters, learners, outgoing voters

const gossipInterval = time.Second

// gossip builds a node's shard map. Only the first event loop uses report, sentAt and sentStates.
type gossip struct {
	node *drive.Node
	// received holds the latest report of each peer, or nil once the peer has fallen silent.
	received drive.PeerResponses[*placement.Report]
	// hasNewPeer is set when a peer comes up, so that it gets a report at the next tick.
	hasNewPeer atomic.Bool
	// report is the last report that was sent, sentAt is its tick, and sentStates is what it was built from.
	report     *placement.Report
	sentAt     int64
	sentStates []replicaState
}

// replicaState is the part of a replica's state whose changes are gossiped without waiting for gossipInterval.
type replicaState struct {
	group        *drive.Group
	membership   *apply.Membership
	term, leader uint64
	caughtUp     bool
}

// silenceOf returns how long this run of the node has not heard from a replica. It is 0 for a live peer and for the node itself.
func silenceOf(n *drive.Node, id uint64) time.Duration {
	if id == n.ID() || n.Peers.Alive(id) {
		return 0
	}
	// For a peer that was never heard, the silence began with this run.
	return time.Duration(cmp.Or(n.Peers.TicksSinceHeartbeat(id), n.Peers.Ticks())) * n.Tick
}

// OnPeerUp implements drive.ShardManager.
func (s *gossip) OnPeerUp() { s.hasNewPeer.Store(true) }

// UpdateGossip sends this node's report if it is due, and updates the shard map.
func (s *gossip) UpdateGossip() {
	n := s.node
	if n.Shards.Count == 0 || n.Failed.Load() {
		return
	}
	states, now := s.replicaStates(), n.Peers.Ticks()
	isFull := n.Disk.RejectsWrites() || n.Memory.IsFull()
	hasChanged := s.report == nil || s.report.DiskFull != isFull || !slices.Equal(states, s.sentStates)
	if s.hasNewPeer.Swap(false) || hasChanged || time.Duration(now-s.sentAt)*n.Tick >= gossipInterval {
		s.report, s.sentAt, s.sentStates = newReport(n, states, isFull), now, states
		payload := encodeGossip(s.report)
		for _, peer := range n.Network.Peers() {
			_ = n.Network.SendUrgent(peer, 0, drive.KindGossip, payload)
		}
	}

	reports := map[uint64]*placement.Report{n.ID(): s.report}
	for id, r := range s.received.Get() {
		switch {
		case r == nil:
		case n.Peers.Alive(id):
			reports[id] = r
		default:
			s.setReport(id, nil)
		}
	}
	if m := n.ShardMap(); !maps.Equal(reports, m.Nodes) {
		n.SetShardMap(m.Next(maps.Clone(reports))) // the clone keeps reports off the heap in all other ticks
	}
}

// replicaStates returns the states of the local shard replicas, sorted by group.
func (s *gossip) replicaStates() []replicaState {
	n := s.node
	states := make([]replicaState, 0, len(s.sentStates))
	n.Process.Each(func(g *drive.Group) {
		if !n.IsShard(g.ID) {
			return
		}
		state := replicaState{group: g, membership: g.Applier.Membership(), caughtUp: g.CaughtUp.Load() && !g.Rebuilder.IsActive()}
		// The term of a stopped or removed replica may be higher than the leader's, and would never be corrected.
		if g.Failure() == nil && drive.IsMember(state.membership.ConfState, n.ID()) {
			state.term, state.leader = g.Term.Load(), g.Leader.Load()
		}
		states = append(states, state)
	})
	slices.SortFunc(states, func(a, b replicaState) int { return cmp.Compare(a.group.ID, b.group.ID) })
	return states
}

func newReport(n *drive.Node, states []replicaState, isFull bool) *placement.Report {
	report := &placement.Report{DiskFull: isFull, Silence: map[uint64]time.Duration{}}
	for _, s := range states {
		r := placement.Replica{Shard: shardOf(s.group.ID, s.membership), Applied: s.group.Applier.Applied()}
		r.Term, r.Leader, r.CaughtUp = s.term, s.leader, s.caughtUp
		if meter, ok := s.group.SnapshotSender.(SnapshotMeter); ok {
			r.SnapshotBytes = meter.IncomingSnapshotBytes()
		}
		report.Replicas = append(report.Replicas, r)
	}
	for _, id := range n.Process.Members() {
		if silence := silenceOf(n, id); silence > 0 {
			report.Silence[id] = silence
		}
	}
	return report
}

// shardOf converts a shard's membership. The result has no term and no leader.
func shardOf(group uint64, m *apply.Membership) placement.Shard {
	c := m.ConfState // raft sorts each list
	return placement.Shard{Group: group, Version: m.Version, Voters: c.GetVoters(), Learners: c.GetLearners(), Outgoing: c.GetVotersOutgoing()}
}

// SnapshotMeter is implemented by a SnapshotSender that measures its transfers.
type SnapshotMeter interface {
	// IncomingSnapshotBytes returns placement.Replica.SnapshotBytes.
	IncomingSnapshotBytes() uint64
}

// HandleGossip stores a peer's report. The next tick adds it to the shard map, unless the peer is a new leader.
func (s *gossip) HandleGossip(from uint64, payload []byte) error {
	n := s.node
	report, err := decodeGossip(payload)
	if err != nil {
		return err
	}
	// A misconfigured peer may report other groups. Dropping them limits the map to Shards.Count shards.
	report.Replicas = slices.DeleteFunc(report.Replicas, func(r placement.Replica) bool { return !n.IsShard(r.Group) })
	if n.Peers.WasHeard(from) {
		s.setReport(from, report)
	}
	shards := n.ShardMap().Shards
	if slices.ContainsFunc(report.Replicas, func(r placement.Replica) bool { return r.Leader == from && shards[r.Group].Leader != from }) {
		n.GossipSoon()
	}
	return nil
}

func (s *gossip) setReport(peer uint64, r *placement.Report) {
	s.received.Add(peer, r, func(*placement.Report) bool { return true })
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
	for _, id := range slices.Sorted(maps.Keys(report.Silence)) {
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
		return nil, drive.ErrFrame
	}
	return report, nil
}
