package divergence

import "time"

// firstComparisonMax limits how long Group.IsComparing returns true. Under writes, a comparison needs the start of a window and a
// round after it.
const firstComparisonMax = windowSeconds*time.Second + 2*compareInterval

// OnCaughtUp must be called when the replica has caught up after its start.
func (g *Group) OnCaughtUp() {
	if g.Machine.used.Load() {
		g.comparingUntil.Store(time.Now().Add(firstComparisonMax))
	}
}

// IsComparing reports whether the replica has just started, and has no result for any peer yet. A rolling restart waits for that
// result, so that it stops at the first member if the new binary diverges.
func (g *Group) IsComparing() bool {
	if until, _ := g.comparingUntil.Load().(time.Time); time.Now().After(until) {
		return false
	}

	hasPeers, hasResult := false, false
	g.eachComparable(func(_ uint64, c comparison) {
		awaitsStates := c.otherBinary && (c.awaitsState || c.needsRows && c.rowsAt == 0)
		hasPeers, hasResult = true, hasResult || c.comparedUpTo != 0 && !awaitsStates
	})
	return hasPeers && !hasResult
}
