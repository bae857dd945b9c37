package replica_test

import (
	"testing"
	"time"

	"github.com/connectraft/connect/internal/engine/clocks"
	"github.com/connectraft/connect/internal/engine/raft/replica"
)

// While the machine of a leader is suspended another one is elected. The old leader does not hear of it, and
// its monotonic clock shows that no time has passed.
func TestSuspendedLeaderAnswersNothingOld(t *testing.T) {
	reading := clocks.Reading{Wall: int64(24 * time.Hour), Mono: int64(time.Minute)}
	clock := clocks.New(func() clocks.Reading { return reading })
	c := newCluster(t)
	c.elect(1)
	c.mono = clock.Now().Elapsed
	c.cores[1].Read([]replica.Read{&read{freshness: leased}}) // begins a round
	c.settle()
	levels := map[string]replica.Freshness{"lease": leased, "stale": {MaxAge: 100 * time.Millisecond}}
	for name, level := range levels {
		if _, ok := c.ask(1, level); !ok {
			t.Errorf("%s: not answered before", name)
		}
	}
	c.cut[1] = true
	next := c.electOneOf(2, 3)
	c.cores[next].Propose(proposals(&command{data: "new"}))
	c.settle()
	reading.Wall += int64(time.Minute)
	reading.Mono += int64(time.Millisecond)
	c.mono = clock.Now().Elapsed
	for name, level := range levels {
		if index, ok := c.ask(1, level); ok {
			t.Errorf("%s: answered at index %d, the group is at %d", name, index,
				c.cores[next].Status().Commit)
		}
	}
}
