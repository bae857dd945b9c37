package overview

import (
	"errors"
	"fmt"
)

// ErrTimeout indicates that a request timed out. The machine may be down or slow, or the process may be hung.
var ErrTimeout = errors.New("request timed out")

// restartText returns the opening of the advice for an unreachable member. An exited process causes "connection refused", so
// after a timeout the process may still exist.
func (r *Row) restartText() string {
	if r.timedOut {
		return fmt.Sprintf("Member %d timed out: its process is hung, or its machine or the network is down. A frozen process (state T or "+
			"D in ps) still holds its ports, so kill it first. Then start the member with its data directory", r.ID)
	}
	return fmt.Sprintf("Member %d is unreachable: start it with its data directory", r.ID)
}
