package smtest

import (
	"math/rand/v2"
	"testing"
	"time"
)

// Strict enables further checks in this test and its subtests. The tests that connect new generates use it.
//
// [Vet] analyzes every package of the module or workspace, including main packages and clients. It also reports exported
// errors that a command returns and that remote callers cannot match.
//
// [Check] and [CheckMachine] restore snapshots in new processes, which finds state that is kept in the package variables
// of any module. Each of these processes runs TestMain and the test again, up to the call; [OneProcess] prevents that.
// They also run additional seeds in which random numbers and times repeat. This produces ties, such as two equal bids,
// whose resolution may depend on the order of a Go map.
func Strict(t testing.TB) { configure(t, func(o *options) { o.isStrict = true }) }

const (
	// tieSeeds is the number of seeds that Strict adds after the first checkSeeds.
	tieSeeds = 30
	// tieBatch is the average number of consecutive commands with the same time in those seeds.
	tieBatch = 4
)

// seedCount returns the number of seeds that CheckMachine runs.
func (o options) seedCount() int {
	if o.isStrict {
		return checkSeeds + tieSeeds
	}
	return checkSeeds
}

// provokesTies reports whether random numbers and times repeat in this seed.
func (c *check) provokesTies() bool { return c.isStrict && !c.isSimulated && c.seed > checkSeeds }

// newRandom returns the generator that the Draw function receives.
func (c *check) newRandom() *rand.Rand {
	random := rand.New(rand.NewPCG(c.seed, 0))
	if !c.provokesTies() {
		return random
	}
	source := &repeatingSource{fresh: random}
	for i := range source.pool {
		source.pool[i] = random.Uint64()
	}
	return rand.New(source)
}

// timeStep returns the time between two commands. It is zero for commands that a leader would propose in one batch.
func (c *check) timeStep() time.Duration {
	if c.provokesTies() && c.random.IntN(tieBatch) > 0 {
		return 0
	}
	return time.Duration(c.random.ExpFloat64() * float64(time.Second))
}

// repeatingSource returns numbers from a small pool, so a Draw function generates equal values however large their range is.
// The pool changes slowly, so every command is still generated, and a loop that waits for a different number ends.
type repeatingSource struct {
	fresh *rand.Rand
	pool  [8]uint64
}

func (s *repeatingSource) Uint64() uint64 {
	const usesPerNumber = 8 // on average
	i := s.fresh.IntN(len(s.pool))
	if s.fresh.IntN(usesPerNumber) == 0 {
		s.pool[i] = s.fresh.Uint64()
	}
	return s.pool[i]
}
