package sim

import (
	"testing"

	"github.com/connectraft/connect/internal/test/fulltest"
)

// catchSeeds is how many seeds a mutant may survive.
const catchSeeds = 500

// quickMutants is how many mutants run without -sim.mutants.
const quickMutants = 5

// TestMutantsAreCaught injects each mutant and expects a violation. A surviving mutant reveals a gap in the simulation's checks.
func TestMutantsAreCaught(t *testing.T) {
	fulltest.Only(t)
	for m := noMutant + 1; m < mutants; m++ {
		if m > noMutant+quickMutants && !*flags.mutants {
			t.Log("the other mutants run with -sim.mutants")
			return
		}

		t.Run(m.String(), func(t *testing.T) {
			for seed := uint64(1); seed <= catchSeeds; seed++ {
				p := m.runs().draw(seed)
				r := simulate(t, seed, p, m, nil)
				if r.violation == nil {
					continue
				}
				if sound := simulate(t, seed, p, noMutant, nil); sound.violation != nil {
					t.Fatalf("seed %d has a violation without the mutant: %v", seed, sound.violation)
				}
				t.Logf("caught by seed %d: %v", seed, r.violation)
				return
			}
			t.Errorf("no violation in %d seeds", catchSeeds)
		})
	}
}

// runs returns the shape of the runs that are meant to catch a mutant.
func (m mutant) runs() shape {
	switch m {
	case forgetTruncation:
		return under(faultIsolate, faultKill).with(shortElections, load(4, 0, 20), pace(500, 500))
	case blindBootstrap:
		return under(faultChange, faultChange, faultWipe).with(shortElections, cluster(1, 2, 1), fastDisks,
			load(1, 0, 200), pace(300, 300))
	case longLease:
		return under(faultIsolate, faultOneWay).with(shortElections, leased(4, 20), pace(500, 600))
	case forgetClock:
		return under(faultJump, faultKill).with(smallSnapshots, load(4, 20, 20), pace(500, 300))
	case forgetSnapshotReport:
		// A new member needs a snapshot, and no other leader is elected meanwhile.
		return under(faultChange, faultIsolate).with(smallSnapshots, cluster(3, 4, 4),
			elections(200, 10), load(2, 20, 100), pace(300, 150))
	}
	return shape{}
}
