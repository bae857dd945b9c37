package transport

import (
	"errors"
	"io"
	"syscall"
	"time"
)

const (
	// downAfter is how long after the loss of a connection a peer must still be refusing dials to count as down. A connection that
	// was merely reset is replaced sooner.
	downAfter = 25 * time.Millisecond
	// downBackoff replaces the backoff between the dials during that time.
	downBackoff = 5 * time.Millisecond
)

// downDetector recognizes the death of a peer's process from a lane's attempts to connect: an established connection breaks, and
// then all dials are refused. A timeout or a rejected handshake is no evidence, because a live peer causes them too.
type downDetector struct {
	// lostAt is when the last connection broke. It is zero once the peer was reported, or an attempt has failed for another reason.
	lostAt time.Time
	// refusals counts the dials that were refused since then.
	refusals int
}

// observe records the result of lane.attempt.
func (d *downDetector) observe(lasted time.Duration, err error) {
	switch {
	case lasted > 0 && err != errAbandoned:
		*d = downDetector{lostAt: time.Now()}
	case lasted == 0 && !d.lostAt.IsZero() && isRefusedDial(err):
		d.refusals++
	default:
		*d = downDetector{}
	}
}

// isDown reports whether the peer has refused dials for long enough.
func (d *downDetector) isDown() bool { return d.refusals >= 2 && time.Since(d.lostAt) >= downAfter }

// isUndecided reports whether the peer has refused a dial, but is not down yet.
func (d *downDetector) isUndecided() bool { return d.refusals > 0 && !d.isDown() }

// isRefusedDial reports whether the peer's kernel has refused a connection, or a proxy has closed it before the handshake.
func isRefusedDial(err error) bool {
	// Sockets on Windows return these numbers instead of the constants of package syscall.
	const wsaAborted, wsaReset, wsaRefused = 10053, 10054, 10061

	switch errno, _ := errors.AsType[syscall.Errno](err); errno {
	case syscall.ECONNREFUSED, syscall.ECONNRESET, syscall.EPIPE, wsaAborted, wsaReset, wsaRefused:
		return true
	}
	return errors.Is(err, io.EOF)
}

// detectDown passes the result of an attempt to the detector, and calls the DownHandler if the peer is down. A peer that is still
// connected to this node is alive.
func (l *lane) detectDown(d *downDetector, lasted time.Duration, err error) {
	handler, ok := l.transport.options.Handler.(DownHandler)
	if !ok || l.number != laneUrgent {
		return
	}
	d.observe(lasted, err)
	if d.isDown() && !l.transport.hasInbound(l.peer.id) {
		*d = downDetector{}
		handler.PeerDown(l.peer.id)
	}
}

func (t *Transport) hasInbound(peer uint64) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.mu.inbound[inboundKey{peer, laneUrgent}] != nil || t.mu.inbound[inboundKey{peer, laneBulk}] != nil
}
