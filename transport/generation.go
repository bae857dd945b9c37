package transport

import (
	"fmt"
	"maps"

	"github.com/connectraft/connect/internal/operate/generation"
	"github.com/connectraft/connect/internal/raft/lifeid"
)

// describeClusterMismatch explains why two nodes with different identities refuse each other. Of two
// generations of a cluster, only the later one is valid.
func describeClusterMismatch(a uint64, identityA string, b uint64, identityB string) string {
	clusterA, generationA := generation.Split(identityA)
	clusterB, generationB := generation.Split(identityB)
	if clusterA != clusterB {
		return fmt.Sprintf("node %d belongs to cluster %q, node %d to cluster %q", a, clusterA, b, clusterB)
	}
	if generationA > generationB {
		a, generationA, b, generationB = b, generationB, a, generationA
	}
	return fmt.Sprintf("cluster %q was restored or recovered without node %d: its data is of generation %s, "+
		"that of node %d of generation %s; to have it back, put its data directory aside and start it on an empty one",
		clusterA, a, generationA, b, generationB)
}

// identity names the cluster that this node belongs to now, and its generation.
func (t *Transport) identity() string { return *t.cluster.Load() }

// inSameCluster reports whether the sender of h has this node's cluster and generation. If not, and the hello
// is meant for this member, it first tries to adopt the sender's identity.
func (t *Transport) inSameCluster(h hello) bool {
	return h.cluster == t.identity() || lifeid.Same(h.target, t.options.NodeID) && t.adopt(h.node, h.cluster)
}

// adopt asks the handler whether this node switches to another identity. If so, it reconnects all peers,
// because their handshakes named the old one.
func (t *Transport) adopt(peer uint64, identity string) bool {
	if identity == "" {
		return false
	}
	if c, ok := t.options.Handler.(ClusterHandler); ok && identity != t.identity() {
		c.PeerOfCluster(peer, identity)
	}
	a, ok := t.options.Handler.(Adopter)
	if !ok {
		return false
	}
	t.adopting.Lock()
	defer t.adopting.Unlock()
	before := t.identity()
	if identity == before {
		return true
	}
	if !a.AdoptCluster(identity) {
		return false
	}
	t.cluster.Store(&identity)
	t.logger.Info("joined another generation of the cluster", "node", t.options.NodeID, "cluster", identity,
		"before", before)
	for id := range maps.Keys(*t.peers.Load()) {
		t.Reconnect(id)
	}
	return true
}

// adoptFromRefusal tries to adopt the identity of a peer that has refused this node for being in another
// cluster.
func (t *Transport) adoptFromRefusal(w welcome, target uint64) {
	if w.reason == wrongCluster && lifeid.Same(w.node, target) {
		t.adopt(w.node, w.cluster)
	}
}
