package sim

import (
	"slices"

	"github.com/connectraft/connect/internal/engine/cluster/rejoin"
	"github.com/connectraft/connect/internal/engine/identity/replicaid"
	"github.com/connectraft/connect/transport"
)

// This file simulates the handshakes of package transport. A node that is dialed dials back, so any two processes are connected
// unless one of them rejects the other.

// verdict is the outcome of a handshake.
type verdict int

const (
	admitted verdict = iota
	wrongCluster
	wrongIncarnation
	wasRemoved
)

// handshakeResult caches the verdict for a peer's identity, because every frame needs it.
type handshakeResult struct {
	identity *transport.Identity
	verdict  verdict
}

// removedPeers implements peerfilter.PeerList. It holds the peers that a process rejects as removed.
type removedPeers map[uint64]bool

func (r removedPeers) RemovePeer(id uint64) { r[id] = true }
func (r removedPeers) Readmit(id uint64)    { delete(r, id) }
func (r removedPeers) ForgetPeer(uint64)    {}

// SetIdentity changes the identity that the process sends in handshakes.
func (p *process) SetIdentity(id transport.Identity) {
	p.h.note("identity", id.NodeID, hashString(id.ClusterID))
	if p.identity != nil {
		p.w.net.disconnect(p.id)
	}
	p.identity, p.id = &id, id.NodeID
	clear(p.handshakes)
}

func (p *process) handshake(peer uint64, isAdding bool) transport.Handshake {
	return transport.Handshake{Identity: *p.identity, Target: peer, Status: p.rejoinNode.Status(peer, isAdding)}
}

// checkHandshake decides whether p accepts a connection from q.
func (p *process) checkHandshake(q *process) verdict {
	result := &p.handshakes[q.h.id]
	if result.identity != q.identity {
		*result = handshakeResult{identity: q.identity}
		switch peer := rejoin.DecodeStatus(transport.Handshake{Identity: *q.identity}); {
		case p.rejoinNode.CheckCluster(&peer.Identity) != nil || p.identity.ClusterID != q.identity.ClusterID:
			result.verdict = wrongCluster
		case !p.peerFilter.Admits(peer.ID, peer.Incarnation):
			result.verdict = wrongIncarnation
		default:
			p.checkSameCluster(q)
		}
	}
	if result.verdict == admitted && p.removed[q.id] {
		return wasRemoved
	}
	return result.verdict
}

// canConnect reports whether two processes accept each other.
func (p *process) canConnect(q *process) bool {
	return p.checkHandshake(q) == admitted && q.checkHandshake(p) == admitted
}

// canDial reports whether the link to a host is up in both directions.
func (p *process) canDial(h *host) bool {
	return p.w.net.cut[p.h.id][h.id]+p.w.net.cut[h.id][p.h.id] == 0
}

func (p *process) isConnected(id uint64) bool {
	q := p.w.running(id)
	return q == p || q != nil && p.canConnect(q) && p.canDial(q.h)
}

// connected maps the replica IDs of this process and its connected peers to their incarnations.
func (p *process) connected() map[uint64]uint64 {
	incarnations := map[uint64]uint64{}
	for _, h := range p.w.hosts {
		if q := h.proc; q != nil && p.isConnected(q.id) {
			incarnations[q.id] = q.identity.Incarnation
		}
	}
	return incarnations
}

// listenerAt returns the reachable process at another member's address, or nil.
func (p *process) listenerAt(member uint64) *process {
	h := p.w.host(member)
	if h.proc == nil && p.w.other != nil {
		h = p.w.other.host(member)
	}
	if h == p.h || !p.canDial(h) || h.pausedUntil > p.w.now {
		return nil
	}
	return h.proc
}

// dial retries failed handshakes. A process dials the replicas of its groups by replica ID, and all other hosts by member ID.
func (p *process) dial() {
	for _, h := range p.w.hosts {
		q := p.listenerAt(h.id)
		if q == nil {
			continue
		}
		targets := slices.DeleteFunc(p.Members(), func(id uint64) bool { return !replicaid.Same(id, h.id) })
		if len(targets) == 0 && !p.removed[h.id] {
			targets = []uint64{h.id}
		}
		for _, target := range targets {
			if target != q.id || q.checkHandshake(p) == wrongCluster {
				q.stepRejoin(rejoin.Input{Hello: new(p.handshake(target, false))})
			}
		}
		if q.checkHandshake(p) == wasRemoved {
			for _, g := range p.groups {
				g.drive.Removal.HandleRejection(q.id, "refused")
			}
		}
	}
}

// Rejection returns "", because the reason affects only error messages.
func (p *process) Rejection() string { return "" }

// probe simulates Transport.Probe. If isAdding is set, it invites an empty node to join the cluster.
func (p *process) probe(member uint64, isAdding bool, then func(rejoin.NodeStatus, error)) {
	hello, net := p.handshake(member, isAdding), p.w.net
	hello.IsProbe = true
	p.w.after(net.delay(), func() {
		q := p.listenerAt(member)
		if q == nil {
			p.after(net.delay(), func() { then(rejoin.NodeStatus{}, errNotConnected) })
			return
		}
		status := rejoin.DecodeStatus(q.handshake(hello.NodeID, false))
		q.stepRejoin(rejoin.Input{Hello: &hello})
		p.after(net.delay(), func() { then(status, nil) })
	})
}
