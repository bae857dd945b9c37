package overview

import (
	"errors"
	"fmt"
)

// ErrNoAnswer says that a request has timed out. The machine may be down or only slow, or the process may hang.
var ErrNoAnswer = errors.New("no answer in time")

// startIt begins the advice for a silent member. A machine refuses connections to a process that has ended, so after a timeout
// the process may still be there.
func (r *Row) startIt() string {
	if r.timedOut {
		return fmt.Sprintf("Member %d does not answer in time: its process hangs, or its machine or the network is down. A frozen "+
			"process (state T or D in ps) still holds its ports, so kill it first. Once none runs, start it on its data directory", r.ID)
	}
	return fmt.Sprintf("Member %d does not answer: start it on its data directory", r.ID)
}
