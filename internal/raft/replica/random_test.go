package replica_test

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"runtime/debug"
	"strings"
	"testing"
)

var randomFlags = struct {
	seeds   *int
	seed    *uint64
	brief   *bool
	shown   *int
	wish    *string
	mutants *bool
}{
	seeds:   flag.Int("random.seeds", 50, "how many seeds TestRandom runs, 0 = until it is stopped"),
	seed:    flag.Uint64("random.seed", 1, "the first seed"),
	brief:   flag.Bool("random.brief", false, "only name violations, and go on with the next seed"),
	shown:   flag.Int("random.events", 80, "how many of the last events a report shows"),
	wish:    flag.String("random.troubles", "", "names of troubles, separated by commas; default is a draw for each seed"),
	mutants: flag.Bool("random.mutants", false, "have TestRandomFindsMutants build and run the mutants"),
}

func TestMain(m *testing.M) {
	debug.SetGCPercent(800) // the live heap is small, so the default would collect very often
	m.Run()
}

// TestRandom runs groups of cores whose members, links, disks and troubles are drawn from a seed. The same seed
// gives the same trial.
func TestRandom(t *testing.T) {
	var wish []trouble
	if *randomFlags.wish != "" {
		var err error
		wish, err = parseTroubles(*randomFlags.wish)
		must(t, err)
	}
	counts := map[string]int{}
	for n := 0; n < *randomFlags.seeds || *randomFlags.seeds == 0; n++ {
		seed := *randomFlags.seed + uint64(n)
		p := drawPlan(rand.New(rand.NewPCG(seed, 0)), wish)
		found := runTrial(t, seed, p, &trialLog{counts: counts})
		switch {
		case found == nil:
		case *randomFlags.brief:
			t.Errorf("seed %d: %v", seed, found)
		default:
			reportTrial(t, seed, p, found)
			return
		}
	}
	t.Log("what happened: ", counts)
}

// reportTrial leaves out the troubles that a violation does not need, and shows the last events.
func reportTrial(t *testing.T, seed uint64, p plan, found *violation) {
	for kind := range p.troubles {
		fewer := p
		fewer.troubles[kind] = 0
		if fewer != p {
			if again := runTrial(t, seed, fewer, &trialLog{}); again != nil {
				p, found = fewer, again
			}
		}
	}
	wish := ""
	if *randomFlags.wish != "" {
		wish = fmt.Sprintf(" -random.troubles=%q", *randomFlags.wish)
	}
	log := trialLog{shown: *randomFlags.shown}
	runTrial(t, seed, p, &log)
	t.Errorf("seed %d: %v\n\nThe last events:\n%s\n\nThe plan, without what the violation does not need: %v\n"+
		"To see it again: go test ./internal/raft/replica -run 'TestRandom$' -random.seeds=1 -random.seed=%d%s",
		seed, found, strings.Join(log.last(), "\n"), p, seed, wish)
}
