package divergence

import (
	"time"

	"github.com/connectraft/connect/internal/system/async"
)

// firstComparisonMax limits how long Group.IsComparing returns true. Under writes, a comparison needs observationPeriod, the start of a
// window, and a round after it.
const firstComparisonMax = windowSeconds*time.Second + 2*compareInterval

// observationPeriod is how long a replica applies new writes before a comparison with another binary counts. The replay may be too
// short to show a change, for example after a snapshot or on disk.
const observationPeriod = 3 * time.Second

// OnCaughtUp must be called when the replica has caught up after its start.
func (g *Group) OnCaughtUp() {
	if g.Machine.used.Load() {
		g.comparingUntil.Store(time.Now().Add(firstComparisonMax))
		awaitLastWrite := func() { g.awaitedIndex.Store(max(1, g.Machine.index)) }
		time.AfterFunc(observationPeriod, func() { g.host.Inspect(awaitLastWrite) })
	}
	async.Signal(g.detector.wake)
}

// IsComparing reports whether the replica has just started, and has no result for any peer yet. A rolling restart waits for that
// result, so that it can stop at the first member if the new binary diverges.
func (g *Group) IsComparing() bool {
	if until, _ := g.comparingUntil.Load().(time.Time); time.Now().After(until) {
		return false
	}

	hasPeers, hasResult := false, false
	g.eachComparable(func(_ uint64, c comparison) {
		isSufficient := !c.otherBinary || c.covers(g.awaitedIndex.Load())
		hasPeers, hasResult = true, hasResult || c.comparedUpTo != 0 && isSufficient
	})
	return hasPeers && !hasResult
}

// covers reports whether everything that the replicas can compare was compared at or after index. It is false for the index 0.
func (c *comparison) covers(index uint64) bool { return index != 0 && c.coveredUpTo() >= index }

// coveredUpTo returns the highest index that the comparison covers, or 0.
func (c *comparison) coveredUpTo() uint64 {
	index := c.comparedUpTo
	if c.comparesStates {
		index = min(index, max(c.stateAt, c.settledAt))
	}
	if c.needsRows {
		index = min(index, c.rowsAt)
	}
	return index
}
