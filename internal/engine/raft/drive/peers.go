package drive

import (
	"cmp"
	"encoding/binary"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/connectraft/connect/internal/engine/slow"
	"github.com/connectraft/connect/internal/system/codec"
)

// Peers tracks the liveness of the other nodes. Every node sends a node heartbeat to each peer on every tick, independently
// of raft's heartbeats. A peer is considered silent after an election timeout without a heartbeat.
type Peers struct {
	run   uint64                           // a random number that identifies this run of the node
	now   atomic.Int64                     // ticks since this run started
	known atomic.Pointer[map[uint64]*peer] // replaced as a whole when a peer is heard for the first time
	// shortageUntil is the tick until which some peer may lack disk space. After it, commands skip Group.needsFullPeer.
	shortageUntil atomic.Int64
	// steppedDownUntil is the tick until which Node.RecentlySteppedDown is true.
	steppedDownUntil atomic.Int64
	// mayBeCutOff is set if View.CutOff is set in any group, or a peer has just been marked silent. Only the first event loop uses it.
	mayBeCutOff bool
}

type peer struct {
	run       atomic.Uint64
	firstSeen atomic.Int64 // when this run of the peer was first heard, as Peers.now
	lastSeen  atomic.Int64 // when the peer was last heard, as Peers.now
	alive     atomic.Bool
	link      slow.Link
	peerSilence
	// suspectedRun is the last run for which PeerDown was called.
	suspectedRun atomic.Uint64
	// slowest is Disk.slowest of the peer.
	slowest        atomic.Int64
	rejectionLevel atomic.Uint32               // Disk.rejectionLevel of the peer
	report         atomic.Pointer[slow.Report] // nil if its last node heartbeat had none
	// isDiskExhausted is the Disk.Exhausted in its last node heartbeat.
	isDiskExhausted atomic.Bool
	// memoryPressure is the Memory.Pressure in its last node heartbeat.
	memoryPressure atomic.Uint32
}

// NewPeers returns the Peers of one run of a node. run must differ from that of the node's other runs.
func NewPeers(run uint64) *Peers {
	p := &Peers{run: run}
	p.known.Store(&map[uint64]*peer{})
	return p
}

// Ticks returns the number of ticks since this run started.
func (p *Peers) Ticks() int64 { return p.now.Load() }

// WasHeard reports whether this run of the node has received a node heartbeat from a peer.
func (p *Peers) WasHeard(id uint64) bool { return (*p.known.Load())[id] != nil }

// Alive reports whether a peer was heard within the last election timeout.
func (p *Peers) Alive(id uint64) bool {
	known := (*p.known.Load())[id]
	return known != nil && known.alive.Load()
}

// Run returns the run that a peer's last node heartbeat named, and how many ticks ago that run was first heard. Both are 0 for
// a peer that was never heard.
func (p *Peers) Run(id uint64) (run uint64, ticks int64) {
	known := (*p.known.Load())[id]
	if known == nil {
		return 0, 0
	}
	return known.run.Load(), p.now.Load() - known.firstSeen.Load()
}

// Reports returns what the live peers have last reported of their speed.
func (p *Peers) Reports() map[uint64]slow.Report {
	reports := map[uint64]slow.Report{}
	for id, known := range *p.known.Load() {
		if r := known.report.Load(); r != nil && known.alive.Load() {
			reports[id] = *r
		}
	}
	return reports
}

// AvoidsLeading reports whether a peer has asked for no leadership in its last node heartbeat.
func (p *Peers) AvoidsLeading(id uint64) bool {
	known := (*p.known.Load())[id]
	if known == nil {
		return false
	}
	r := known.report.Load()
	return r != nil && r.Avoids
}

// TicksSinceHeartbeat returns for how many ticks a peer has not been heard; 0 for a peer that was never heard.
func (p *Peers) TicksSinceHeartbeat(id uint64) int64 {
	known := (*p.known.Load())[id]
	if known == nil {
		return 0
	}
	return p.now.Load() - known.lastSeen.Load()
}

// SyncsWithin reports whether a peer is alive and none of its recent fsyncs has taken longer than limit.
func (p *Peers) SyncsWithin(id uint64, limit time.Duration) bool {
	known := (*p.known.Load())[id]
	return known != nil && known.alive.Load() && known.slowest.Load() <= int64(limit)
}

// rejectionLevel returns the Disk.rejectionLevel in the last node heartbeat of a peer; 0 if it is unknown.
func (p *Peers) rejectionLevel(id uint64) uint8 {
	if known := (*p.known.Load())[id]; known != nil {
		return uint8(known.rejectionLevel.Load())
	}
	return 0
}

// recordHeartbeat records a node heartbeat, and reports whether the peer was silent or has restarted.
func (p *Peers) recordHeartbeat(id, run uint64) (news bool) {
	for {
		known := p.known.Load()
		if one := (*known)[id]; one != nil {
			one.lastSeen.Store(p.now.Load())
			if one.run.Load() != run {
				one.firstSeen.Store(p.now.Load()) // first, or a reader could see the new run with the old one's age
			}
			before, was := one.run.Swap(run), one.alive.Swap(true)
			return !was || before != run
		}
		// Other goroutines must not see the peer before it counts as heard: it would seem to be silent since tick 0.
		one := &peer{}
		one.run.Store(run)
		one.firstSeen.Store(p.now.Load())
		one.lastSeen.Store(p.now.Load())
		one.alive.Store(true)
		more := maps.Clone(*known)
		more[id] = one
		if p.known.CompareAndSwap(known, &more) {
			return true
		}
	}
}

// markSilent marks the live peers as silent that were not heard for limit ticks, and returns them.
func (p *Peers) markSilent(limit int64) (silent []uint64) {
	now := p.now.Load()
	for id, known := range *p.known.Load() {
		if now-known.lastSeen.Load() >= limit && known.alive.CompareAndSwap(true, false) {
			silent = append(silent, id)
		}
	}
	slices.Sort(silent)
	return silent
}

// MissedHeartbeats reports whether several consecutive node heartbeats from a peer are missing. Commands are not forwarded
// to such a peer, so that they can still be sent to the next leader if the peer is dead or partitioned.
func (n *Node) MissedHeartbeats(peer uint64) bool {
	// The limit must exceed the jitter of two tickers and the network.
	return n.Peers.TicksSinceHeartbeat(peer) >= max(3, int64(n.ElectionTicks)/3)
}

// tickHeartbeats sends the node heartbeats, and wakes groups whose leader, or one of whose followers, has fallen silent.
func (n *Node) tickHeartbeats() {
	n.Peers.now.Add(1)
	if n.Failed.Load() {
		return // a node that cannot go on is not alive
	}
	n.SendHeartbeat(n.Network.Peers()...)
	n.compareClocks()
	for _, peer := range n.Peers.markSilent(int64(n.ElectionTicks)) {
		n.Logger.Debug("peer silent", "peer", peer)
		n.Peers.mayBeCutOff = true // the silence limit may exceed the election timeout
		n.wakeFor(peer)
	}
}

// SendHeartbeat tells peers that this node is alive, what its wall clock shows, and how slow or full it is. Errors are ignored:
// a peer that gets no node heartbeats marks this node silent, which is correct.
func (n *Node) SendHeartbeat(peers ...uint64) {
	now := n.Clock.Now()
	beat := binary.LittleEndian.AppendUint64(nil, n.Peers.run)
	beat = binary.LittleEndian.AppendUint64(beat, uint64(now.Wall))
	beat = binary.LittleEndian.AppendUint64(beat, uint64(n.Disk.slowest.Load()))
	refusal := n.Disk.rejectionLevel() | encodePressure(n.Memory.pressure())
	if n.Disk.Exhausted.Load() {
		refusal |= heartbeatExhausted
	}
	report := n.heartbeatReport()
	beat = slices.Clip(append(beat, refusal))
	for _, peer := range peers {
		report, known := report, (*n.Peers.known.Load())[peer]
		if known != nil && known.isMissed.Load() {
			report = new(*cmp.Or(report, &slow.Report{}))
			report.CutOff = true
		}
		payload := report.Append(beat)
		if known != nil && report != nil {
			payload = known.link.AppendTimestamps(payload, time.Duration(now.Mono))
		}
		_ = n.Network.SendUrgent(peer, 0, KindHeartbeat, payload)
	}
}

// handleHeartbeat handles a node heartbeat. It wakes groups if the peer was silent, because it may lack entries of the groups led
// here, or if it has restarted, because it no longer leads its groups.
func (n *Node) handleHeartbeat(from uint64, payload []byte) error {
	d := codec.NewReader(payload)
	run, clock, slowest, refusal := d.U64(), int64(d.U64()), int64(d.U64()), d.U8()
	if d.Failed() {
		return ErrFrame
	}
	n.Clock.Hear(from, clock)
	news := n.Peers.recordHeartbeat(from, run)
	known := (*n.Peers.known.Load())[from]
	now := n.Clock.Now().Mono
	if gap := now - known.heardAt.Swap(now); !news {
		n.recordGap(known, time.Duration(gap))
	}
	known.wasSuspected.Store(false)
	known.isMissed.Store(false)
	known.slowest.Store(slowest)
	known.rejectionLevel.Store(uint32(refusal & heartbeatDiskMask &^ heartbeatExhausted))
	known.isDiskExhausted.Store(refusal&heartbeatExhausted != 0)
	if refusal&heartbeatDiskMask != acceptsAll {
		n.Peers.shortageUntil.Store(n.Peers.Ticks() + int64(n.ElectionTicks))
	}
	known.memoryPressure.Store(uint32(decodePressure(refusal)))
	report, timestamps := slow.ParseReport(d.Rest())
	known.report.Store(report)
	if news || report == nil || !report.CutOff {
		known.reachedAt.Store(now)
	}
	known.link.Receive(timestamps, time.Duration(now))
	if news {
		n.wakeFor(from)
		if n.ShardManager != nil {
			n.ShardManager.OnPeerUp()
		}
	}
	return nil
}

// wakeFor wakes the groups that this node or a peer leads.
func (n *Node) wakeFor(peer uint64) {
	n.wake(func(g *Group) bool { return g.IsLeader() || g.Leader.Load() == peer }, peer)
}

// compareClocks compares this node's wall clock with those of all members. The last sample of a member that is down
// still counts: without it, wrong clocks could be the majority of the rest.
func (n *Node) compareClocks() {
	verdict, news := n.Clock.Tick(n.Process.Members(), n.ElectionTicks)
	switch {
	case !news:
	case verdict.Believed:
		n.Logger.Info("clock skew resolved")
	default:
		n.Logger.Warn("clock skew detected; ignoring this node's wall clock",
			"clock", verdict.Own.UTC(), "members", verdict.Members.UTC())
	}
}
