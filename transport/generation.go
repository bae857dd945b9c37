package transport

import (
	"fmt"

	"github.com/connectraft/connect/internal/raft/clusterid"
	"github.com/connectraft/connect/internal/raft/replicaid"
)

// describeClusterMismatch explains why two nodes with different identities refuse each other.
func describeClusterMismatch(a uint64, identityA string, b uint64, identityB string) string {
	idA, idB := clusterid.Parse(identityA), clusterid.Parse(identityB)
	clusterA, generationA, clusterB, generationB := idA.Name, idA.Generation, idB.Name, idB.Generation
	if clusterA != clusterB {
		return fmt.Sprintf("node %d belongs to cluster %q, node %d to cluster %q", a, clusterA, b, clusterB)
	}
	if generationA > generationB {
		a, generationA, b, generationB = b, generationB, a, generationA
	}
	return fmt.Sprintf("cluster %q was restored or recovered without node %d: its data is from generation %s, "+
		"but node %d has generation %s; each may have the only copy of some writes, so keep both data directories and see connect status",
		clusterA, a, generationA, b, generationB)
}

// awaitsUUID reports whether two nodes have the same cluster name, and one has no UUID yet. That is normal at a node's first start.
func awaitsUUID(identityA, identityB string) bool {
	a, b := clusterid.Parse(identityA), clusterid.Parse(identityB)
	return a.Name == b.Name && (a.UUID == "" || b.UUID == "")
}

// inSameCluster reports whether the sender of h has this node's cluster and generation. If not, and the hello
// is meant for this member, it first tries to adopt the sender's identity.
func (t *Transport) inSameCluster(h hello) bool {
	return h.cluster == t.clusterID() || replicaid.Same(h.target, t.options.NodeID) && t.adopt(h.node, h.cluster)
}

// adopt asks the handler whether this node switches to another identity. If so, it reconnects all peers,
// because their handshakes named the old one.
func (t *Transport) adopt(peer uint64, identity string) bool {
	if identity == "" {
		return false
	}
	if c, ok := t.options.Handler.(ClusterHandler); ok && identity != t.clusterID() {
		c.PeerOfCluster(peer, identity)
	}
	a, ok := t.options.Handler.(Adopter)
	if !ok {
		return false
	}
	t.adopting.Lock()
	defer t.adopting.Unlock()
	before := t.clusterID()
	if identity == before {
		return true
	}
	if !a.AdoptCluster(identity) {
		return false
	}
	self := *t.self.Load()
	self.ClusterID = identity
	t.SetIdentity(self)
	t.logger.Info("joined another generation of the cluster", "node", t.options.NodeID, "cluster", identity,
		"before", before)
	return true
}

// adoptFromRefusal tries to adopt the identity of a peer that has refused this node for being in another
// cluster.
func (t *Transport) adoptFromRefusal(w welcome, target uint64) {
	if w.reason == wrongCluster && replicaid.Same(w.node, target) {
		t.adopt(w.node, w.cluster)
	}
}
