package binaryapi

import (
	"errors"
	"io"
	"os"
	"time"
)

// drainingReader reads from the connection. When the server stops, it reads on for socket.LastRequestsTime, and for
// as long as requests are unanswered, so that requests in transit are refused. Without a reply, the client could not
// tell whether they were applied.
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

// readUntil sets the read deadline; zero = none. It keeps a last deadline that drainingReader has set.
func (c *connection) readUntil(deadline time.Time) error {
	if c.hasDrainDeadline {
		return nil
	}
	return c.port.ReadUntil(c.conn, deadline)
}
