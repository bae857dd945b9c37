package clocks_test

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/engine/clocks"
)

// simulation models the local node (member 0) and peers with intermittent connections. A minority of the members have faulty
// clocks, which are stepped repeatedly.
type simulation struct {
	*rand.Rand
	own     machine
	clock   *clocks.Clock
	group   clocks.Replicated
	others  []uint64
	skew    []time.Duration // how far each wall clock is ahead
	up      []bool          // whether each member is reachable
	settled int             // consecutive ticks in which all members were reachable
}

func newSimulation(seed uint64) *simulation {
	c := &simulation{Rand: rand.New(rand.NewPCG(seed, 0))}
	n := 3 + 2*c.IntN(2)
	c.skew, c.up = make([]time.Duration, n), make([]bool, n)
	c.up[0] = true
	for i := 1; i < n; i++ {
		c.others = append(c.others, uint64(i))
	}
	c.clock = clocks.New(c.own.read)
	return c
}

// injectFaults randomly steps the faulty clocks, toggles connections, and suspends the local machine.
func (c *simulation) injectFaults(faulty []int) {
	for _, i := range faulty {
		if c.IntN(25) == 0 {
			c.skew[i] = []time.Duration{0, 2 * time.Second, hour, 9 * hour, -hour, -9 * hour}[c.IntN(6)]
		}
	}
	c.own.wrong = c.skew[0]
	for i := range c.others {
		if c.IntN(40) == 0 {
			c.up[i+1] = !c.up[i+1]
		}
	}
	if c.IntN(60) == 0 {
		c.own.suspend(time.Duration(c.IntN(7200)) * time.Second)
		clear(c.up[1:])
	}
}

// receiveTimes delivers the time of each reachable peer, and returns the number of reachable members, including the local node.
func (c *simulation) receiveTimes() (reached int) {
	for i, up := range c.up {
		if up {
			reached++
		}
		if up && i > 0 {
			delay := time.Duration(c.IntN(50)) * time.Millisecond
			c.clock.Hear(uint64(i), began.Add(c.own.now+c.skew[i]-delay).UnixNano())
		}
	}
	if c.settled++; reached < len(c.up) {
		c.settled = 0
	}
	return reached
}

// With a minority of faulty clocks and any connectivity, the timestamps of new entries are never ahead, they are accurate once
// all members are reachable, and no correct clock is reported as skewed.
func TestMinorityOfSkewedClocks(t *testing.T) {
	const slack = 1100 * time.Millisecond // a skew of one second is tolerated
	for seed := range uint64(500) {
		c := newSimulation(seed)
		faulty := c.Perm(len(c.up))[:len(c.up)/2]
		for tick := range 200 {
			c.injectFaults(faulty)
			verdict, changed := c.clock.Tick(c.others, patience)
			if changed && !verdict.Believed && !slices.Contains(faulty, 0) {
				t.Fatalf("seed %d, tick %d: a correct clock was reported as skewed", seed, tick)
			}
			if c.receiveTimes() > len(c.up)/2 { // the node could be the leader
				now := c.clock.Now()
				next := c.group.Next(now)
				ahead := time.Duration(next - began.Add(c.own.now).UnixNano())
				if ahead > slack || c.settled > patience && ahead < -slack {
					t.Fatalf("seed %d, tick %d: a new entry is %v ahead", seed, tick, ahead)
				}
				c.group.Observe(next, now)
			}
			c.own.now += 100 * time.Millisecond
		}
	}
}
