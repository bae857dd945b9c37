package frames

import (
	"errors"
	"os"
	"time"
)

// lastRequestsReader reads from the connection. When the server stops, it reads on for socket.LastRequestsTime, and for
// as long as requests are unanswered, so that requests in transit are refused. Without a reply, the client could not
// tell whether they were applied.
type lastRequestsReader struct{ *connection }

func (r lastRequestsReader) Read(b []byte) (int, error) {
	n, err := r.conn.Read(b)
	for errors.Is(err, os.ErrDeadlineExceeded) && r.port.IsStopping() && (!r.hasLastDeadline || r.unanswered.Load() > 0) {
		r.hasLastDeadline = true
		if err := r.conn.SetReadDeadline(r.port.LastDeadline()); err != nil || n > 0 {
			return n, err
		}
		n, err = r.conn.Read(b)
	}
	return n, err
}

// readUntil sets the read deadline; zero = none. It keeps a last deadline that lastRequestsReader has set.
func (c *connection) readUntil(deadline time.Time) error {
	if c.hasLastDeadline {
		return nil
	}
	return c.port.ReadUntil(c.conn, deadline)
}
