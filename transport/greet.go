package transport

import (
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/connectraft/connect/internal/raft/lifeid"
	"github.com/connectraft/connect/internal/security/certs"
)

// wrongProtocolError reports that the other side does not speak the peer protocol.
type wrongProtocolError struct{ start []byte }

func (e *wrongProtocolError) Error() string {
	if e.isTLS() {
		return "it speaks TLS, and this node has no [tls] in its configuration"
	}
	return "not a Connect node: it speaks " + e.guessProtocol()
}

func (e *wrongProtocolError) isTLS() bool { return len(e.start) > 0 && e.start[0] == certs.RecordStart }

// guessProtocol names the protocol, if it is one that often reaches a wrong port.
func (e *wrongProtocolError) guessProtocol() string {
	start := string(e.start)
	for _, word := range []string{"GET ", "POST", "HEAD", "PUT ", "OPTI", "DELE", "HTTP", "PRI "} {
		if strings.HasPrefix(start, word) {
			return "HTTP"
		}
	}
	return fmt.Sprintf("something that begins with %q", e.start[:min(len(e.start), 8)])
}

// refusedError reports a refused handshake.
type refusedError struct {
	reason refusalReason
	node   uint64
	text   string

	incarnation uint64 // of the node that refuses
	refused     *self  // the life that this node gave in the hello; nil = this node is the one that refuses
}

func (e *refusedError) Error() string {
	return fmt.Sprintf("refused by node %d: %s: %s", lifeid.Member(e.node), e.reason, e.text)
}

// reportRefusal calls the RefusalHandler, if there is one, when a peer has refused this node as removed or not
// admitted. A refusal of an earlier life is dropped: the handler would end the present life for it.
func (t *Transport) reportRefusal(p *peer, err error) {
	r, ok := errors.AsType[*refusedError](err)
	if !ok || r.reason != notAdmitted && r.reason != removedNode {
		return
	}
	t.reporting.RLock()
	defer t.reporting.RUnlock()
	if r.refused != t.self.Load() {
		return
	}
	if r.reason == notAdmitted {
		p.refusedBy.Store(r.incarnation)
	}
	if h, ok := t.options.Handler.(RefusalHandler); ok {
		h.PeerRefused(p.id, r.reason == removedNode, r.text)
	}
}

// greet is the dialler's side of the handshake. It leaves no deadline on conn.
func (t *Transport) greet(conn net.Conn, target uint64, lane uint8) (welcome, error) {
	if err := conn.SetDeadline(time.Now().Add(handshakeTimeout)); err != nil {
		return welcome{}, err
	}
	self := t.self.Load()
	h := hello{
		versionMin: protocolVersion, versionMax: protocolVersion,
		node: self.id, target: target, incarnation: self.incarnation,
		lane: lane, cluster: t.identity(), address: t.options.Address, origin: t.origin(),
	}
	if _, err := conn.Write(h.encode()); err != nil {
		return welcome{}, fmt.Errorf("handshake: %w", err)
	}
	w, err := readWelcome(conn)
	if err != nil {
		return welcome{}, err
	}
	if w.reason != accepted {
		t.adoptFromRefusal(w, target)
		return welcome{}, &refusedError{reason: w.reason, node: w.node, text: w.text, incarnation: w.incarnation, refused: self}
	}
	if err := t.checkWelcome(w, target); err != nil {
		return welcome{}, err
	}
	return w, conn.SetDeadline(time.Time{})
}

// checkWelcome repeats the acceptor's checks, in case its implementation omits them.
func (t *Transport) checkWelcome(w welcome, target uint64) error {
	if w.version != protocolVersion {
		return fmt.Errorf("handshake: node %d chose protocol version %d", lifeid.Member(w.node), w.version)
	}
	if w.cluster != t.identity() {
		return fmt.Errorf("handshake: node %d is of cluster %q", lifeid.Member(w.node), w.cluster)
	}
	if w.node != target {
		return fmt.Errorf("handshake: dialled node %d, reached node %d", lifeid.Member(target), lifeid.Member(w.node))
	}
	return nil
}

// checkHello accepts or refuses a hello. Both sides log the text of a refusal.
func (t *Transport) checkHello(h hello) (refusalReason, string) {
	o, self := &t.options, t.self.Load()
	from, to := lifeid.Member(h.node), lifeid.Member(h.target)
	switch {
	case h.versionMin > protocolVersion || h.versionMax < protocolVersion:
		return unsupportedVersion, fmt.Sprintf(
			"node %d speaks peer protocol %d to %d, node %d speaks %d: upgrade the older one",
			from, h.versionMin, h.versionMax, o.NodeID, protocolVersion)
	case !t.inSameCluster(h):
		return wrongCluster, describeClusterMismatch(from, h.cluster, o.NodeID, t.identity())
	case h.node == self.id && h.incarnation == self.incarnation && h.address == o.Address:
		return ownID, fmt.Sprintf("node %d reached itself at the address it has for node %d", from, to)
	case from == o.NodeID:
		return ownID, fmt.Sprintf("the node at %s and the node at %s both have id %d",
			h.address, o.Address, o.NodeID)
	case to != o.NodeID:
		return wrongNode, fmt.Sprintf("node %d dialled node %d, but this is node %d at %s", from, to, o.NodeID, o.Address)
	case h.target != self.id:
		return wrongNode, fmt.Sprintf("node %d runs with another data directory", to)
	case h.node == 0 || h.lane > laneSnapshot || h.address == "":
		return malformedHello, fmt.Sprintf("node id %d, lane %d, address %q", from, h.lane, h.address)
	}
	if err := t.admit(h.node, h.incarnation, h.address, h.origin, false); err != nil {
		return notAdmitted, err.Error()
	}
	return t.checkCopy(h)
}
