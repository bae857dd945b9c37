package overview

import (
	"errors"
	"fmt"
)

// ErrNoAnswer says that a request has timed out. The machine may be down or only slow, or the process may hang.
var ErrNoAnswer = errors.New("request timed out")

// startIt begins the advice for a silent member. A machine refuses connections to a process that has ended, so after a timeout
// the process may still be there.
func (r *Row) startIt() string {
	if r.timedOut {
		return fmt.Sprintf("Member %d timed out: its process is hung, or its machine or the network is down. A frozen process (state T or "+
			"D in ps) still holds its ports, so kill it first. Then start the member with its data directory", r.ID)
	}
	return fmt.Sprintf("Member %d is unreachable: start it with its data directory", r.ID)
}
