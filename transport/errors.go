package transport

import "errors"

// Errors of Transport.Send. Each means that the frame was certainly not sent, so the caller may retry it
// unchanged or give its client a definite rejection.
var (
	// ErrUnknownPeer is returned by Send and SendSnapshot for a peer that was never added with SetPeer, or was removed.
	ErrUnknownPeer = errors.New("transport: unknown peer")

	// ErrNotConnected is returned by Send while the lane to the peer is not connected. The transport keeps dialling,
	// and calls Handler.PeerUp once it is connected.
	ErrNotConnected = errors.New("transport: peer is not connected")

	// ErrQueueFull is returned by Send when the frame does not fit in the peer's queue, which means that the peer reads
	// more slowly than this node writes. The caller should shed load.
	ErrQueueFull = errors.New("transport: peer queue is full")

	// ErrFrameTooLarge is returned by Send and SendSnapshot for a payload that exceeds
	// Options.MaxFrameBytes. Retrying the same payload never succeeds.
	ErrFrameTooLarge = errors.New("transport: frame exceeds the size limit")

	// ErrSnapshotRefused is returned by SendSnapshot when the receiver's handler returned an error. The message
	// includes that error's text. The receiver has not stored the snapshot.
	ErrSnapshotRefused = errors.New("transport: receiver rejected the snapshot")

	// ErrClosed is returned by the send methods after Close.
	ErrClosed = errors.New("transport: closed")
)
