package sim

import "testing"

// catchSeeds is how many seeds a mutant may survive.
const catchSeeds = 500

// quickMutants is how many mutants run without -sim.mutants.
const quickMutants = 5

// TestMutantsAreCaught puts each mutant into the product and expects a violation. A mutant that
// survives means that the simulation does not see what it should.
func TestMutantsAreCaught(t *testing.T) {
	for m := noMutant + 1; m < mutants; m++ {
		t.Run(m.String(), func(t *testing.T) {
			if m > noMutant+quickMutants && !*flags.mutants {
				t.Skip("runs with -sim.mutants")
			}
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
