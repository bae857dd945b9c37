package transport

import "time"

// PeerStats describes one peer in Transport.Stats. Counters start at zero in New.
type PeerStats struct {
	ID uint64
	// Address is the address at which this node dials the peer.
	Address string
	// Connected is true if both outbound connections to the peer are established.
	Connected bool
	// Heard is true if there is an inbound connection from the peer.
	Heard bool
	// Stalled is true if the peer has received only urgent frames for about ten seconds, for example because large packets are lost.
	Stalled bool
	// Incarnation is the peer's incarnation in the last handshake, or zero.
	Incarnation uint64
	// QueueBytes is the number of bytes waiting to be sent to the peer.
	QueueBytes     int64
	SentFrames     uint64
	SentBytes      uint64
	ReceivedFrames uint64
	ReceivedBytes  uint64
	// Drops counts the outbound frames that were dropped.
	Drops uint64
	// Damaged counts the inbound connections that were closed because of a corrupt frame.
	Damaged uint64
	// LastError is the most recent reason why a connection to the peer was closed or rejected.
	LastError   string
	LastErrorAt time.Time

	// DialledBy is the peer's incarnation on the last inbound connection, or zero if there was none.
	DialledBy uint64
}
