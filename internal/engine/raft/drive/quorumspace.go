package drive

// Followers cannot reject entries, so a leader with a larger disk could fill theirs, until not even a delete commits. A leader
// therefore also rejects a command that can commit only with a follower that would reject it as the leader.

// heartbeatExhausted is the bit for Disk.Exhausted within heartbeatDiskMask.
const heartbeatExhausted = 1 << 4

// quorumLacksSpace reports whether the followers' disks rule out c. System commands are accepted, because they may be needed to
// replace those followers.
func (g *Group) quorumLacksSpace(c *Call) bool {
	return !c.System && g.needsFullPeer(func(p *peer) bool {
		level := uint8(p.rejectionLevel.Load())
		return level != acceptsAll && level >= g.Node.Disk.rejectedFrom(c, p.isDiskExhausted.Load())
	})
}

// IsDiskExhausted reports whether Disk.Exhausted is set on this node, or on a member that the quorum needs.
func (g *Group) IsDiskExhausted() bool {
	return g.Node.Disk.Exhausted.Load() || g.needsFullPeer(func(p *peer) bool { return p.isDiskExhausted.Load() })
}

// IsDiskReserved reports whether Disk.Reserved is set, or this node or a member that the quorum needs rejects writes.
func (g *Group) IsDiskReserved() bool {
	d := &g.Node.Disk
	return d.Reserved.Load() || d.RejectsWrites() || g.needsFullPeer(func(p *peer) bool { return uint8(p.rejectionLevel.Load()) != acceptsAll })
}

// needsFullPeer reports whether the live members are a quorum, but not without the peers for which isFull returns true.
func (g *Group) needsFullPeer(isFull func(*peer) bool) bool {
	n := g.Node
	if n.Peers.Ticks() >= n.Peers.shortageUntil.Load() {
		return false
	}
	conf, peers := g.conf.Load(), *n.Peers.known.Load()
	isLive := func(id uint64) bool { return id == n.ID() || n.Peers.Alive(id) }
	hasSpace := func(id uint64) bool { return isLive(id) && (peers[id] == nil || !isFull(peers[id])) }
	return !IsQuorum(conf, hasSpace) && IsQuorum(conf, isLive)
}
