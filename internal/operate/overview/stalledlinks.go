package overview

import (
	"fmt"
	"slices"

	"github.com/connectraft/connect/internal/operate/admin"
)

// markStalledLinks marks the members that a leader's entries do not reach. They cannot report that themselves, because heartbeats
// arrive. Either end may be at fault, so they still count as available, which allows draining that leader.
func markStalledLinks(rows []Row, responses []Response) {
	for i := range rows {
		r := &rows[i]
		isStalled := func(p admin.Peer) bool { return p.ID == r.ID && p.Stalled }
		for _, a := range responses {
			if r.Healthy && a.Status != nil && a.Status.Summary.Leading > 0 && slices.ContainsFunc(a.Status.Peers, isStalled) {
				r.Healthy, r.onlyDegraded = false, true
				r.Error = fmt.Sprintf("receives heartbeats but no entries from member %d; check the network and its MTU", a.Member.ID)
			}
		}
	}
}
