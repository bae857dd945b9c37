package binaryapi

import (
	"errors"
	"io"
	"os"
	"time"
)

// drainingReader keeps reading during shutdown, for socket.DrainTimeout and as long as requests are in flight, so that requests
// in transit are rejected explicitly. Without a reply, their outcome would be unknown to the client.
type drainingReader struct {
	*connection
	source io.Reader
}

func (r drainingReader) Read(b []byte) (int, error) {
	n, err := r.source.Read(b)
	for errors.Is(err, os.ErrDeadlineExceeded) && r.port.IsStopping() && (!r.hasDrainDeadline || r.inFlight.Load() > 0) {
		r.hasDrainDeadline = true
		if err := r.conn.SetReadDeadline(r.port.LastDeadline()); err != nil || n > 0 {
			return n, err
		}
		n, err = r.source.Read(b)
	}
	return n, err
}

// readUntil sets the read deadline, unless drainingReader has set one. The zero time clears it.
func (c *connection) readUntil(deadline time.Time) error {
	if c.hasDrainDeadline {
		return nil
	}
	return c.port.ReadUntil(c.conn, deadline)
}
