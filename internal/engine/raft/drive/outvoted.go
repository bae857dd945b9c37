package drive

import "fmt"

// A replica is outvoted while a quorum of voters agrees on other results or another state; package divergence decides that. It still
// votes, appends and applies, so the group tolerates as many failures as before. But clients get none of its results:
//
//   - It fails their reads, except stale ones, with which an operator compares the replicas. A dispatcher sends reads to the leader.
//   - It forwards writes as usual, because their results come from the leader.
//   - As the leader, it proposes nothing, drops the results of its entries, and transfers leadership.
//   - It sends no snapshot to a peer that asks for one to repair its own (serveSnapshot).
//   - It declines transfers, and campaigns only after an election timeout without a leader (skipsElection). It must campaign then,
//     because it may have the only complete log. The transfer that follows brings another voter's log up to date.
//
// All of this only delays or fails calls and elections, so Raft's safety does not depend on the decision.

// ErrOutvoted is the error of reads on an outvoted replica. Clients and peers of all releases retry after ErrNoLeader.
var ErrOutvoted = fmt.Errorf(`%w: this replica has diverged from a quorum; see "Diverged members" in docs/incidents.md`, ErrNoLeader)

// SetOutvoted records whether the replica is outvoted. Any goroutine may call it.
func (g *Group) SetOutvoted(is bool) {
	switch was := g.outvoted.Swap(is); {
	case is && !was:
		g.Logger.Error("replica diverged from a quorum: serving only stale reads from it")
		g.Wake(g.Node.ID()) // a quiesced leader needs a tick to start the transfer
	case was && !is:
		g.Logger.Info("replica is no longer contradicted by a quorum: serving clients again")
	}
}

// IsOutvoted returns the last argument of SetOutvoted.
func (g *Group) IsOutvoted() bool { return g.outvoted.Load() }

// withholdsRead reports whether the replica must not answer a read from its own state. A forwarded read asks for the leader's state,
// so it is withheld even if it is stale.
func (g *Group) withholdsRead(c *Call) bool {
	isStale := c.Level == Level{Local: true} || c.Level.Freshness.MaxAge > 0
	return g.IsOutvoted() && (!isStale || c.Forwarded())
}
