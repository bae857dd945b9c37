package sim

import (
	"slices"

	"github.com/connectraft/connect/internal/raft/drive"
	"github.com/connectraft/connect/internal/raft/replicaid"
	"github.com/connectraft/connect/transport"
)

// This file stands in for the handshakes of package transport. A node that is dialled dials back, so any two processes are connected
// unless one of them refuses the other.

// verdict is the response of a process to the hello of another one.
type verdict int

const (
	admitted verdict = iota
	wrongCluster
	wrongIncarnation
	wasRemoved
)

// handshakeResult is a verdict on an identity. It is kept, because every frame needs it.
type handshakeResult struct {
	of      *transport.Identity
	verdict verdict
}

// removedPeers is a drive.PeerList: it has the peers that a process refuses as removed.
type removedPeers map[uint64]bool

func (r removedPeers) RemovePeer(id uint64) { r[id] = true }
func (r removedPeers) Readmit(id uint64)    { delete(r, id) }
func (r removedPeers) ForgetPeer(uint64)    {}

// SetIdentity changes what the process says in handshakes.
func (p *process) SetIdentity(id transport.Identity) {
	p.h.note("identity", id.NodeID, hashString(id.ClusterID))
	if p.identity != nil {
		p.w.net.disconnect(p.id)
	}
	p.identity, p.id = &id, id.NodeID
	clear(p.handshakes)
}

// handshake returns what the process sends to a peer.
func (p *process) handshake(peer uint64, isAdding bool) transport.Handshake {
	h := transport.Handshake{Identity: *p.identity, Target: peer}
	if isOldRelease := p.h.isLegacy && p.boot == 1; !isOldRelease {
		h.Status = p.node.Status(peer, isAdding)
	}
	return h
}

// judge returns the response of this process to the hello of another one.
func (p *process) judge(q *process) verdict {
	result := &p.handshakes[q.h.id]
	if result.of != q.identity {
		*result = handshakeResult{of: q.identity}
		switch peer := drive.DecodeStatus(transport.Handshake{Identity: *q.identity}); {
		case p.node.CheckCluster(&peer.Identity) != nil || p.identity.ClusterID != q.identity.ClusterID:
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

// talksTo reports whether neither of two processes refuses the other.
func (p *process) talksTo(q *process) bool { return p.judge(q) == admitted && q.judge(p) == admitted }

// canDial reports whether the network lets a handshake with a host pass.
func (p *process) canDial(h *host) bool {
	return p.w.net.cut[p.h.id][h.id]+p.w.net.cut[h.id][p.h.id] == 0
}

// isConnected reports whether the process has a connection to a replica.
func (p *process) isConnected(id uint64) bool {
	q := p.w.running(id)
	return q == p || q != nil && p.talksTo(q) && p.canDial(q.h)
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

// reach returns the process that responds to a handshake at another member's address, or nil.
func (p *process) reach(member uint64) *process {
	h := p.w.host(member)
	if h.proc == nil && p.w.other != nil {
		h = p.w.other.host(member)
	}
	if h == p.h || !p.canDial(h) || h.pausedUntil > p.w.now {
		return nil
	}
	return h.proc
}

// dial repeats the handshakes that fail. A process dials the replicas of its groups, and all other members by their numbers.
func (p *process) dial() {
	for _, h := range p.w.hosts {
		q := p.reach(h.id)
		if q == nil {
			continue
		}
		targets := slices.DeleteFunc(p.Members(), func(id uint64) bool { return !replicaid.Same(id, h.id) })
		if len(targets) == 0 && !p.removed[h.id] {
			targets = []uint64{h.id}
		}
		for _, target := range targets {
			if target != q.id || q.judge(p) == wrongCluster {
				q.stepRejoin(drive.RejoinInput{Hello: new(p.handshake(target, false))})
			}
		}
		if q.judge(p) == wasRemoved {
			for _, g := range p.groups {
				g.drive.HandleRejection(q.id, "refused")
			}
		}
	}
}

// Rejection returns "". It only changes the text of errors.
func (p *process) Rejection() string { return "" }

// probe is Transport.Probe. isAdding lets an empty node join the cluster of this process.
func (p *process) probe(member uint64, isAdding bool, then func(drive.NodeStatus, error)) {
	hello, net := p.handshake(member, isAdding), p.w.net
	hello.IsProbe = true
	p.w.after(net.delay(), func() {
		q := p.reach(member)
		if q == nil {
			p.after(net.delay(), func() { then(drive.NodeStatus{}, errNotConnected) })
			return
		}
		status := drive.DecodeStatus(q.handshake(hello.NodeID, false))
		q.stepRejoin(drive.RejoinInput{Hello: &hello})
		p.after(net.delay(), func() { then(status, nil) })
	})
}
