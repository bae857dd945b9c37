package transport

import "maps"

// Identity is what a node says about itself in a handshake.
type Identity struct {
	ClusterID           string // two nodes connect only if theirs are equal
	Origin              string // see [OriginHandler], which takes precedence
	NodeID, Incarnation uint64
}

// Handshake is a hello or its response, as received from another node.
type Handshake struct {
	Identity
	Status  []byte // see [HandshakeHandler]; empty from releases up to 0.3
	Target  uint64 // the node ID that a hello is meant for; 0 in a response
	IsProbe bool   // the hello is from [Transport.Probe]
}

// HandshakeHandler is an optional interface of a Handler. Its methods are called concurrently, and must not block.
type HandshakeHandler interface {
	// Status returns at most 1 KiB to send in a handshake with peer.
	Status(peer uint64) []byte
	// CheckHandshake is called for each authenticated hello, and for each response that accepts a connection. An error rejects the
	// connection as belonging to another cluster.
	CheckHandshake(Handshake) error
}

// SetIdentity changes what this node says in handshakes, and reconnects all peers. id.NodeID must belong to the same member. Once
// SetIdentity has returned, the handler hears of no rejection of the previous identity.
func (t *Transport) SetIdentity(id Identity) {
	t.reporting.Lock()
	t.self.Store(&id)
	t.reporting.Unlock()
	for peer := range maps.Keys(*t.peers.Load()) {
		t.Reconnect(peer)
	}
}

// BeginLife changes the ID and the incarnation of this node.
//
// Deprecated: Use [Transport.SetIdentity].
func (t *Transport) BeginLife(id, incarnation uint64) {
	t.SetIdentity(Identity{ClusterID: t.clusterID(), NodeID: id, Incarnation: incarnation})
}

// clusterID returns the cluster that this node belongs to now.
func (t *Transport) clusterID() string { return t.self.Load().ClusterID }

func (t *Transport) status(peer uint64) []byte {
	if h, ok := t.options.Handler.(HandshakeHandler); ok {
		return h.Status(peer)
	}
	return nil
}

func (t *Transport) checkHandshake(received Handshake) error {
	if h, ok := t.options.Handler.(HandshakeHandler); ok {
		return h.CheckHandshake(received)
	}
	return nil
}

func (h hello) public() Handshake {
	return Handshake{Identity: Identity{h.cluster, h.origin, h.node, h.incarnation}, Status: []byte(h.status), Target: h.target,
		IsProbe: h.lane == laneProbe}
}

func (w welcome) public() Handshake {
	return Handshake{Identity: Identity{w.cluster, w.origin, w.node, w.incarnation}, Status: []byte(w.status)}
}
