package sim

import (
	"fmt"
	"testing"
)

// A quorum must serve even if it includes an outvoted replica, which may have the only complete log.
func TestQuorumWithOutvotedReplicaServes(t *testing.T) {
	runs := under(faultOutvote, faultOutvote, faultMove, faultIsolate, faultKill, faultSuspect).with(cluster(3, 0, 1), pace(400, 600))
	for seed := *flags.seed; seed < *flags.seed+uint64(*flags.seeds); seed++ {
		p := runs.draw(seed)
		if r := simulate(t, seed, p, noMutant, nil); r.violation != nil {
			t.Errorf("seed %d: %v\ntrace: %s", seed, r.violation, writeTrace(t, fmt.Sprintf("outvoted-%d.trace", seed), seed, p, noMutant))
		}
	}
}
