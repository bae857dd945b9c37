package clocks_test

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/raft/clocks"
)

// crowd is a node, the first of its machines, and other members that it hears from time to time. A minority of them has
// wrong clocks, which are set again and again.
type crowd struct {
	*rand.Rand
	own     machine
	clock   *clocks.Clock
	group   clocks.Replicated
	others  []uint64
	wrong   []time.Duration // how far each wall clock is ahead
	up      []bool          // whether the node hears each member
	settled int             // ticks since the node heard all of them first
}

func newCrowd(seed uint64) *crowd {
	c := &crowd{Rand: rand.New(rand.NewPCG(seed, 0))}
	n := 3 + 2*c.IntN(2)
	c.wrong, c.up = make([]time.Duration, n), make([]bool, n)
	c.up[0] = true
	for i := 1; i < n; i++ {
		c.others = append(c.others, uint64(i))
	}
	c.clock = clocks.New(c.own.read)
	return c
}

// disturb sets clocks, breaks connections or makes them, and suspends the machine of the node.
func (c *crowd) disturb(liars []int) {
	for _, i := range liars {
		if c.IntN(25) == 0 {
			c.wrong[i] = []time.Duration{0, 2 * time.Second, hour, 9 * hour, -hour, -9 * hour}[c.IntN(6)]
		}
	}
	c.own.wrong = c.wrong[0]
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

// hear has the members tell their time, and returns how many there are, with the node.
func (c *crowd) hear() (reached int) {
	for i, up := range c.up {
		if up {
			reached++
		}
		if up && i > 0 {
			delay := time.Duration(c.IntN(50)) * time.Millisecond
			c.clock.Hear(uint64(i), began.Add(c.own.now+c.wrong[i]-delay).UnixNano())
		}
	}
	if c.settled++; reached < len(c.up) {
		c.settled = 0
	}
	return reached
}

// Whatever a minority of wrong clocks shows, and whichever members are heard, the time of new entries is never ahead, it is
// right once all are heard, and no right clock is called wrong.
func TestMinorityOfWrongClocks(t *testing.T) {
	const slack = 1100 * time.Millisecond // a clock that is a second off is believed
	for seed := range uint64(500) {
		c := newCrowd(seed)
		liars := c.Perm(len(c.up))[:len(c.up)/2]
		for tick := range 200 {
			c.disturb(liars)
			verdict, news := c.clock.Tick(c.others, patience)
			if news && !verdict.Believed && !slices.Contains(liars, 0) {
				t.Fatalf("seed %d, tick %d: a right clock is called wrong", seed, tick)
			}
			if c.hear() > len(c.up)/2 { // it may lead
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
