package transport

import (
	"fmt"
	"maps"

	"github.com/connectraft/connect/internal/operate/generation"
	"github.com/connectraft/connect/internal/raft/lifeid"
)

// otherCluster tells why two nodes whose identities differ do not talk. Of two generations of a cluster only the
// later one lives.
func otherCluster(a uint64, identityA string, b uint64, identityB string) string {
	clusterA, generationA := generation.Split(identityA)
	clusterB, generationB := generation.Split(identityB)
	if clusterA != clusterB {
		return fmt.Sprintf("node %d belongs to cluster %q, node %d to cluster %q", a, clusterA, b, clusterB)
	}
	if generationA > generationB {
		a, generationA, b, generationB = b, generationB, a, generationA
	}
	return fmt.Sprintf("cluster %q was restored or recovered without node %d: its data is of generation %s, "+
		"that of node %d of generation %s; to have it back, put its data directory aside and add it as a new member",
		clusterA, a, generationA, b, generationB)
}

// identity names the cluster that this node belongs to now, and its generation.
func (t *Transport) identity() string { return *t.cluster.Load() }

// belongs reports whether a peer that means to reach this node is of its cluster and generation. It is also when this
// node takes on the identity of the peer.
func (t *Transport) belongs(h hello) bool {
	return h.cluster == t.identity() || lifeid.Same(h.target, t.options.NodeID) && t.adopt(h.node, h.cluster)
}

// adopt asks the handler whether this node goes over to another identity. If it does, whatever was agreed under the one
// before ends: both sides introduce themselves again.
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

// hearRefusal takes on the identity of a peer that has refused this node for its own, if that is allowed.
func (t *Transport) hearRefusal(w welcome, target uint64) {
	if w.reason == wrongCluster && lifeid.Same(w.node, target) {
		t.adopt(w.node, w.cluster)
	}
}
