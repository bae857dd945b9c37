package processes_test

import (
	"flag"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/test/proctest"
	"github.com/connectraft/connect/internal/test/resptest"
	"github.com/connectraft/connect/internal/test/waittest"
)

var (
	rounds = flag.Int("rounds", 3, "rounds of TestKillRounds")
	seed   = flag.Uint64("seed", 0, "seed of TestKillRounds; 0 = from the clock")
)

const connections, incrementsEach = 4, 50

// TestKillRounds sends increments on several connections, kills a random node (sometimes all three)
// with SIGKILL at a random moment, and starts it again: the counter never falls below what was
// acknowledged, and never exceeds what was attempted; all nodes agree after each round; no node
// needs help to start.
func TestKillRounds(t *testing.T) {
	t.Parallel()
	if *seed == 0 {
		*seed = uint64(time.Now().UnixNano())
	}
	t.Logf("seed %d", *seed)
	random := rand.New(rand.NewPCG(*seed, 1))
	c := proctest.New(t, proctest.Self(t), 3, "[snapshot]\nentries = 200\n")
	c.StartAll()
	c.Ready()
	var acknowledged, attempted atomic.Int64
	for round := range *rounds {
		victims := c.Nodes
		if random.IntN(4) != 0 {
			victims = []*proctest.Node{c.Nodes[random.IntN(3)]}
		}
		moment := time.Duration(random.IntN(150)) * time.Millisecond
		var clients sync.WaitGroup
		for i := range connections {
			address := c.Nodes[i%3].Client
			clients.Go(func() { increment(address, &acknowledged, &attempted) })
		}
		timer := time.NewTimer(moment)
		<-timer.C
		for _, n := range victims {
			c.Kill(n)
		}
		c.StartAll()
		clients.Wait()
		c.Ready()
		value := agree(t, c)
		if value < acknowledged.Load() || value > attempted.Load() {
			t.Fatalf("round %d: the counter is %d, acknowledged %d, attempted %d", round, value,
				acknowledged.Load(), attempted.Load())
		}
		if testing.Verbose() && (round+1)%10 == 0 {
			t.Logf("round %d: counter %d, acknowledged %d, attempted %d", round+1, value,
				acknowledged.Load(), attempted.Load())
		}
	}
}

// increment sends its increments, one after the other, until one fails.
func increment(address string, acknowledged, attempted *atomic.Int64) {
	conn, err := resptest.Dial(address)
	if err != nil {
		return // the node was killed first
	}
	defer conn.Close()
	for range incrementsEach {
		attempted.Add(1)
		reply, err := conn.Do("incr", waittest.Timeout)
		if err != nil {
			return
		}
		if strings.HasPrefix(reply, ":") {
			acknowledged.Add(1)
		}
	}
}
