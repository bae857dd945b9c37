package drive

import (
	"slices"
	"time"
)

// SuspectSilentLeaders starts an early election in each group whose leader has missed its node heartbeats while a quorum has not, and
// returns these groups. Like PeerDown, this is only a hint. It must be called once per tick, or never.
func (n *Node) SuspectSilentLeaders() (suspecting []*Group) {
	now, peers := n.Clock.Now().Mono, *n.Peers.known.Load()
	limit := n.Peers.silence.Tick(time.Duration(now), n.Tick, n.ElectionTimeout())
	isSilent := func(p *peer) bool { return p != nil && p.alive.Load() && time.Duration(now-p.heardAt.Load()) >= limit }
	isHeard := func(id uint64) bool { return id == n.ID() || n.Peers.Alive(id) && !isSilent(peers[id]) }
	hasSilentPeer := false
	for _, p := range peers {
		hasSilentPeer = hasSilentPeer || isSilent(p)
	}
	if !hasSilentPeer {
		return nil
	}
	n.Process.Each(func(g *Group) {
		if leader := g.Leader.Load(); isSilent(peers[leader]) && g.Started.Load() && IsQuorum(g.Applier.Membership().ConfState, isHeard) {
			g.Suspect(leader)
			suspecting = append(suspecting, g)
		}
	})
	return suspecting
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
