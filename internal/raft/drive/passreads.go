package drive

import (
	"go.etcd.io/raft/v3"

	"github.com/connectraft/connect/internal/raft/replica"
)

// passReads gives reads to the leader that would wait here until the state machine has written a snapshot, and returns those
// that stay. What another node has sent here goes no further.
func (d *Driver) passReads(reads []replica.Read) (rest []replica.Read) {
	leader := d.Leader.Load()
	if !d.standsStill() || leader == raft.None || leader == d.Node.ID() || d.detour.Load() != leader {
		return reads
	}
	var calls []*Call
	for _, r := range reads {
		if isPassed(r) {
			calls = append(calls, r.(*Call))
		} else {
			rest = append(rest, r)
		}
	}
	for _, c := range d.sendCalls(leader, KindQuery, calls) { // surely not sent
		c.Release()
		rest = append(rest, c)
	}
	return rest
}

// passWaiting is passReads for those that wait in the core.
func (d *Driver) passWaiting() {
	_, reads := d.core.Strand(func(replica.Proposal) bool { return false }, isPassed)
	if len(reads) > 0 {
		d.core.Read(d.passReads(reads))
	}
}

func isPassed(r replica.Read) bool {
	c, ok := r.(*Call)
	return ok && !c.Forwarded() && !c.System
}
