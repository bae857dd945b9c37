package smtest

import (
	"math/rand/v2"
	"time"
)

const (
	// tieSeeds is the number of seeds that CheckMachine runs after the first checkSeeds. Random numbers and times repeat in them.
	// This produces ties, such as two equal bids, whose resolution may depend on the order of a Go map.
	tieSeeds = 30
	// tieBatch is the average number of consecutive commands with the same time in those seeds.
	tieBatch = 4
)

// provokesTies reports whether random numbers and times repeat in this seed.
func (c *check) provokesTies() bool { return !c.isSimulated && c.seed > checkSeeds }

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
