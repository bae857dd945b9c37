package sim

import (
	"flag"
	"fmt"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/test/fulltest"
)

// settings are the flags of the tests.
type settings struct {
	seeds   *int
	seed    *uint64
	seconds *int
	traces  *string
	faults  *string
	brief   *bool
	first   *bool
	mutant  *string
	mutants *bool
}

var flags = settings{
	seeds:   flag.Int("sim.seeds", 10, "how many seeds to run"),
	seed:    flag.Uint64("sim.seed", 1, "the first seed"),
	seconds: flag.Int("sim.seconds", 20, "virtual seconds with faults"),
	faults: flag.String("sim.faults", "", "kinds of faults, separated by commas, for three nodes; "+
		"the default is a random selection for one to seven nodes"),
	first:   flag.Bool("sim.first", false, "stop at the first violation, without minimizing it"),
	brief:   flag.Bool("sim.brief", false, "report violations without minimizing them"),
	mutant:  flag.String("sim.mutant", "", "use the runs for this source mutant, without injecting it"),
	mutants: flag.Bool("sim.mutants", false, "expect all mutants to be caught, also those that need a build"),
	traces:  flag.String("sim.traces", "", "directory for traces; the default is the temporary directory"),
}

func TestMain(m *testing.M) {
	debug.SetGCPercent(1600) // the live heap is small, so the default would collect very often
	m.Run()
}

// only returns the faults that -sim.faults selects, or nil for a random selection.
func (s settings) only(t *testing.T) (kinds []faultKind) {
	if *s.faults == "" {
		return nil
	}
	var allowed []faultKind
	names := strings.Split(*s.faults, ",")
	for k := range faultResize { // only scenarios and sharded clusters inject this kind and the later ones
		allowed = append(allowed, k)
		if slices.Contains(names, k.String()) {
			kinds = append(kinds, k)
		}
	}
	if len(kinds) != len(names) {
		t.Fatalf("-sim.faults=%s: want distinct names from %q", *s.faults, allowed)
	}
	return kinds
}

// plan generates a random plan according to the flags.
func (s settings) plan(t *testing.T, seed uint64) plan {
	if *s.mutant == "" {
		p := drawPlan(seed, s.length(), s.only(t)...)
		if seed%13 == 0 {
			secondCluster(&p)
		}
		return p
	}
	for _, m := range sourceMutants {
		if m.name == *s.mutant {
			return m.runs.draw(seed)
		}
	}
	t.Fatalf("there is no source mutant %q", *s.mutant)
	return plan{}
}

func (s settings) length() time.Duration { return time.Duration(*s.seconds) * time.Second }

// TestSeeds runs a range of seeds. Each determines a cluster, a load and faults.
func TestSeeds(t *testing.T) {
	var virtual time.Duration
	var total stats
	started, elections, committed, events, hash := time.Now(), 0, 0, uint64(0), uint64(0)
	for seed := *flags.seed; seed < *flags.seed+uint64(*flags.seeds); seed++ {
		p := flags.plan(t, seed)
		r := simulate(t, seed, p, noMutant, nil)
		if r.violation != nil {
			if *flags.first {
				t.Fatalf("seed %d: %v", seed, r.violation)
			}
			if *flags.brief {
				t.Errorf("seed %d: %v", seed, r.violation)
				continue
			}
			report(t, seed, p, noMutant, r)
			if *flags.seeds <= 60 {
				return
			}
		}
		virtual += r.now
		elections += r.elections
		committed += r.committed
		events += r.events
		hash = mix(hash, r.hash)
		for k, n := range r.stats.faults {
			total.faults[k] += n
		}
		for k, n := range r.stats.outcomes {
			total.outcomes[k] += n
		}
		total.repeats += r.stats.repeats
		total.forwardedReads += r.stats.forwardedReads
		total.corruptLogs += r.stats.corruptLogs
		total.repaired += r.stats.repaired
		total.refetched += r.stats.refetched
		total.reopened += r.stats.reopened
		total.changes += r.stats.changes
		total.quiesces += r.stats.quiesces
		total.transfers += r.stats.transfers
		total.blockingSnapshots += r.stats.blockingSnapshots
		total.unpermitted += r.stats.unpermitted
		total.rollbacks += r.stats.rollbacks
		total.caughtUp += r.stats.caughtUp
		for s, n := range r.stats.reached {
			total.reached[s] += n
		}
	}
	took := time.Since(started).Seconds()
	t.Logf("%d seeds, %.0f virtual seconds in %.1f s (%.0f per second), %d events, %d elections, "+
		"%d entries, hash %x, %d corrupt logs, %d repaired, %d lost snapshots, %d states reopened, outcomes %v, %d retries, %d read frames, "+
		"%d membership changes, %d transfers, %d quiescences, %d blocking snapshots (%d unpermitted), %d rollbacks, %d groups caught up, faults %v",
		*flags.seeds, virtual.Seconds(), took, virtual.Seconds()/took, events, elections, committed,
		hash, total.corruptLogs, total.repaired, total.refetched, total.reopened, total.outcomes,
		total.repeats, total.forwardedReads, total.changes, total.transfers, total.quiesces, total.blockingSnapshots, total.unpermitted,
		total.rollbacks, total.caughtUp,
		total.faults)
	t.Logf("reached: %v", total.reached)
}

// TestRejoinWhileMembersChange wipes disks while the memberships of two groups change independently. TestSeeds rarely covers this.
func TestRejoinWhileMembersChange(t *testing.T) {
	fulltest.Only(t)
	runs := under(faultChange, faultChange, faultLate, faultRejoin, faultWipe).with(rejoining(3, 2), cluster(3, 1, 2), pace(400, 300))
	for seed := *flags.seed; seed < *flags.seed+uint64(*flags.seeds); seed++ {
		p := runs.draw(seed)
		p.config.detectsDown = seed%2 == 0
		if r := simulate(t, seed, p, noMutant, nil); r.violation != nil {
			t.Errorf("seed %d: %v\ntrace: %s", seed, r.violation, writeTrace(t, fmt.Sprintf("rejoin-%d.trace", seed), seed, p, noMutant))
		}
	}
}

// TestSeedsThatFoundBugs reruns seeds that once exposed bugs. If the simulation's use of random numbers changes, a seed may no longer
// reproduce the scenario listed here.
func TestSeedsThatFoundBugs(t *testing.T) {
	for seed, situation := range map[uint64]string{
		101454: "a quorum needs the leader's snapshot, and a member that hangs holds the permit",
		119737: "a member takes several snapshots under one permit",
		210680: "a stalled leader picks a successor that is writing a blocking snapshot",
		214459: "the limit of permits drops while a grant is in flight",
	} {
		if r := simulate(t, seed, flags.plan(t, seed), noMutant, nil); r.violation != nil {
			t.Errorf("seed %d (%s): %v", seed, situation, r.violation)
		}
	}
}

// TestSameSeedIsDeterministic checks that the same seed produces the same run, and another seed a different run.
func TestSameSeedIsDeterministic(t *testing.T) {
	fulltest.Only(t)
	for seed := uint64(1); seed <= 5; seed++ {
		p := drawPlan(seed, 10*time.Second)
		secondCluster(&p)
		first := simulate(t, seed, p, noMutant, nil)
		second := simulate(t, seed, p, noMutant, nil)
		if first.hash != second.hash || first.events != second.events {
			t.Errorf("seed %d: runs diverged: hashes %x and %x, %d and %d events", seed, first.hash,
				second.hash, first.events, second.events)
		}
		if other := simulate(t, seed+100, p, noMutant, nil); other.hash == first.hash {
			t.Errorf("seeds %d and %d produced identical runs", seed, seed+100)
		}
	}
}
