package transport

import "cmp"

// OriginHandler is an optional interface of a Handler. Two clusters may have the same id. An origin is a text in the
// handshake that tells them apart, and only the handler interprets it. "" stands for none, as from an earlier release.
// The methods are called concurrently and must not block.
//
// Deprecated: Use [HandshakeHandler] and [Transport.SetIdentity].
type OriginHandler interface {
	// Origin returns this node's origin for a handshake.
	Origin() string
	// AdmitOrigin is called together with [Admitter.AdmitPeer], and rejects in the same way. dialled says that this node has
	// dialled the peer.
	AdmitOrigin(peer, incarnation uint64, origin string, dialled bool) error
	// IsForeign reports whether an origin is that of another cluster. It is asked for each frame, because this node may
	// learn its own origin after the handshake. A raft message or a snapshot on such a connection is not delivered, and
	// makes both sides repeat their handshakes.
	IsForeign(origin string) bool
	// HandleForeign takes the place of [Handler.HandleRequest] on such a connection.
	HandleForeign(from, group uint64, kind Kind, payload []byte)
}

func (t *Transport) origin() string {
	if o, ok := t.options.Handler.(OriginHandler); ok {
		return o.Origin()
	}
	return t.self.Load().Origin
}

// admit asks the handler, if it is an Admitter or an OriginHandler.
func (t *Transport) admit(node, incarnation uint64, address, origin string, dialled bool) error {
	var byOrigin, byIncarnation error
	if o, ok := t.options.Handler.(OriginHandler); ok {
		byOrigin = o.AdmitOrigin(node, incarnation, origin, dialled)
	}
	if a, ok := t.options.Handler.(Admitter); ok {
		byIncarnation = a.AdmitPeer(node, incarnation, address)
	}
	return cmp.Or(byIncarnation, byOrigin)
}
