package drive

import (
	"encoding/binary"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/connectraft/connect/internal/system/codec"
)

// Peers knows which of the other nodes are alive. Every node sends a beat to each peer with every tick of its first
// event loop. A peer that has not been heard for an election timeout is silent.
type Peers struct {
	life  uint64                           // tells this life of the node from every other
	now   atomic.Int64                     // the ticks of this life
	known atomic.Pointer[map[uint64]*peer] // replaced as a whole when a peer is heard for the first time
}

type peer struct {
	life  atomic.Uint64
	begun atomic.Int64 // when the life was heard first, as Peers.now
	heard atomic.Int64 // as Peers.now
	alive atomic.Bool
	// slowest is Disk.slowest of the peer; 0 if its release does not tell.
	slowest atomic.Int64
}

// NewPeers makes the peers of a life of a node, which has drawn the number life for itself.
func NewPeers(life uint64) *Peers {
	p := &Peers{life: life}
	p.known.Store(&map[uint64]*peer{})
	return p
}

// Ticks returns the ticks of this life.
func (p *Peers) Ticks() int64 { return p.now.Load() }

// Alive reports whether a peer was heard within the last election timeout.
func (p *Peers) Alive(id uint64) bool {
	known := (*p.known.Load())[id]
	return known != nil && known.alive.Load()
}

// Life returns the number of the life in which a peer was heard last, and how many ticks ago that was heard first. Both are
// 0 of one that never was heard.
func (p *Peers) Life(id uint64) (life uint64, ticks int64) {
	known := (*p.known.Load())[id]
	if known == nil {
		return 0, 0
	}
	return known.life.Load(), p.now.Load() - known.begun.Load()
}

// silence returns for how many ticks a peer has not been heard; 0 of one that never was.
func (p *Peers) silence(id uint64) int64 {
	known := (*p.known.Load())[id]
	if known == nil {
		return 0
	}
	return p.now.Load() - known.heard.Load()
}

// syncsWithin reports whether a peer is alive and none of its recent syncs has taken longer than limit.
func (p *Peers) syncsWithin(id uint64, limit time.Duration) bool {
	known := (*p.known.Load())[id]
	return known != nil && known.alive.Load() && known.slowest.Load() <= int64(limit)
}

// hear notes a beat, and reports whether the peer was silent, or is in another life.
func (p *Peers) hear(id, life uint64) (news bool) {
	for {
		known := p.known.Load()
		if one := (*known)[id]; one != nil {
			one.heard.Store(p.now.Load())
			if one.life.Load() != life {
				one.begun.Store(p.now.Load()) // before life, which else would seem to have lasted
			}
			before, was := one.life.Swap(life), one.alive.Swap(true)
			return !was || before != life
		}
		// Other goroutines must not see the peer before it counts as heard: it would seem to be silent since tick 0.
		one := &peer{}
		one.life.Store(life)
		one.begun.Store(p.now.Load())
		one.heard.Store(p.now.Load())
		one.alive.Store(true)
		more := maps.Clone(*known)
		more[id] = one
		if p.known.CompareAndSwap(known, &more) {
			return true
		}
	}
}

// lose returns the peers that have fallen silent: they were not heard for so many ticks.
func (p *Peers) lose(limit int64) (silent []uint64) {
	now := p.now.Load()
	for id, known := range *p.known.Load() {
		if now-known.heard.Load() >= limit && known.alive.CompareAndSwap(true, false) {
			silent = append(silent, id)
		}
	}
	slices.Sort(silent)
	return silent
}

// Lags reports whether a peer has missed several beats in a row. It may only be slow, so commands for it wait: if
// it has died or was cut off, they can still go to the next leader.
func (n *Node) Lags(peer uint64) bool {
	// As many ticks as are more than the jitter of two clocks and a network.
	return n.Peers.silence(peer) >= max(3, int64(n.ElectionTicks)/3)
}

// beatPeers sends the beats, and wakes groups whose leader, or one of whose followers, has fallen silent.
func (n *Node) beatPeers() {
	n.Peers.now.Add(1)
	if n.Failed.Load() {
		return // a node that cannot go on is not alive
	}
	n.Beat(n.Network.Peers()...)
	n.compareClocks()
	for _, peer := range n.Peers.lose(int64(n.ElectionTicks)) {
		n.Log.Debug("peer silent", "peer", peer)
		n.wakeFor(peer)
	}
}

// Beat tells peers that this node is alive, what its wall clock shows, and how slow its disk is. A peer that does not hear
// it takes this node for silent, which is what it is then.
func (n *Node) Beat(peers ...uint64) {
	beat := binary.LittleEndian.AppendUint64(nil, n.Peers.life)
	beat = binary.LittleEndian.AppendUint64(beat, uint64(n.Clock.Now().Wall))
	beat = binary.LittleEndian.AppendUint64(beat, uint64(n.Disk.slowest.Load()))
	for _, peer := range peers {
		_ = n.Network.SendUrgent(peer, 0, KindBeat, beat)
	}
}

// hearBeat takes a beat. A peer that was silent may need what the leaders here have; one in another life leads
// nothing of what it led.
func (n *Node) hearBeat(from uint64, payload []byte) error {
	d := codec.NewReader(payload)
	life, clock, slowest := d.U64(), int64(0), int64(0)
	if d.Failed() {
		return ErrFrame
	}
	if len(d.Rest()) >= 8 {
		clock = int64(d.U64())
	}
	if len(d.Rest()) >= 8 {
		slowest = int64(d.U64())
	}
	n.Clock.Hear(from, clock)
	news := n.Peers.hear(from, life)
	(*n.Peers.known.Load())[from].slowest.Store(slowest)
	if news {
		n.wakeFor(from)
	}
	return nil
}

// wakeFor wakes the groups that this node or a peer leads.
func (n *Node) wakeFor(peer uint64) {
	n.wake(func(g *Group) bool { return g.Leads() || g.Leader.Load() == peer }, peer)
}

// compareClocks compares the clocks of all members. What a member that is down has told still counts: without it those that
// are wrong might be the majority of the others.
func (n *Node) compareClocks() {
	verdict, news := n.Clock.Tick(n.Process.Members(), n.ElectionTicks)
	switch {
	case !news:
	case verdict.Believed:
		n.Log.Info("the clock of this node agrees with those of the other members again")
	default:
		n.Log.Warn("the clock of this node is not believed: it is far from those of the other members",
			"clock", verdict.Own.UTC(), "members", verdict.Members.UTC())
	}
}
