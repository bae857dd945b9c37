package frames

import (
	"errors"
	"os"
	"time"
)

// lastRequestsReader reads from the connection. When the server stops, it reads on for socket.LastRequestsTime, and for as long as answers are
// owed, so that requests in transit are refused. Without an answer, the client could not tell whether they were applied.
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

// ReadUntil sets the read deadline of the client; zero = none. It leaves the last deadline, which lastRequestsReader has set, alone.
func (c *connection) readUntil(deadline time.Time) error {
	if c.hasLastDeadline {
		return nil
	}
	return c.port.ReadUntil(c.conn, deadline)
}
