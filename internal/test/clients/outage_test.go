package clients

import (
	"bytes"
	"context"
	"fmt"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/connectraft/connect/internal/test/proctest"
	"github.com/connectraft/connect/internal/test/resptest"
	"github.com/connectraft/connect/internal/test/waittest"
)

// outageTime is longer than the 5 s after which go-redis times out and retries a command.
const outageTime = 6 * time.Second

func TestGoRedisOutage(t *testing.T) {
	t.Parallel()
	outage(t, func(t *testing.T, address string) (stop func() tally) {
		db := redis.NewClient(&redis.Options{Addr: address})
		ctx, cancel := context.WithCancel(t.Context())
		var outcomes tally
		var client sync.WaitGroup
		client.Go(func() {
			for ctx.Err() == nil {
				if err := db.Incr(t.Context(), "n").Err(); err == nil {
					outcomes.acknowledged++
				} else if redis.HasErrorPrefix(err, "UNKNOWN") {
					outcomes.unknown++
				}
			}
		})
		return func() tally {
			cancel()
			client.Wait()
			if err := db.Close(); err != nil {
				t.Error(err)
			}
			return outcomes
		}
	})
}

func TestRedisPyOutage(t *testing.T) {
	t.Parallel()
	need(t, python, "-c", "import redis")
	outage(t, func(t *testing.T, address string) (stop func() tally) {
		client := command(t, python, "clients.py", address, "increments")
		input, err := client.StdinPipe()
		if err != nil {
			t.Fatal(err)
		}
		var out bytes.Buffer
		client.Stdout, client.Stderr = &out, &out
		if err := client.Start(); err != nil {
			t.Fatal(err)
		}
		return func() (outcomes tally) {
			input.Close() // signals the client to exit
			if err := client.Wait(); err != nil {
				t.Fatalf("%v\n%s", err, out.String())
			}
			if _, err := fmt.Sscan(out.String(), &outcomes.acknowledged, &outcomes.unknown); err != nil {
				t.Fatalf("%v\n%s", err, out.String())
			}
			return outcomes
		}
	})
}

// tally counts the outcomes of a client's increments. All other increments were rejected.
type tally struct{ acknowledged, unknown int64 }

// outage stops two of three nodes while a client of the third, which is the leader or a follower, increments the
// key n repeatedly. No increment may be lost, and none applied twice.
func outage(t *testing.T, startClient func(t *testing.T, address string) (stop func() tally)) {
	for _, role := range []string{"leader", "follower"} {
		t.Run(role, func(t *testing.T) {
			t.Parallel()
			c := proctest.New(t, proctest.Build(t, "./example/kv"), 3, proctest.DefaultTimeout)
			c.StartAll()
			c.Ready()
			n := c.AwaitLeader()
			if role == "follower" {
				n = c.Nodes[n.ID%3]
			}
			stop := startClient(t, n.Client)
			awaitIncrement(t, n)
			signalOthers(t, c, n, syscall.SIGSTOP)
			<-time.After(outageTime)
			signalOthers(t, c, n, syscall.SIGCONT)
			awaitIncrement(t, n)
			outcomes, value := stop(), counter(t, n)
			if value < outcomes.acknowledged || value > outcomes.acknowledged+outcomes.unknown {
				t.Errorf("the counter is at %d after %d acknowledged and %d unknown increments",
					value, outcomes.acknowledged, outcomes.unknown)
			}
		})
	}
}

func signalOthers(t *testing.T, c *proctest.Cluster, spared *proctest.Node, s syscall.Signal) {
	t.Helper()
	for _, n := range c.Nodes {
		if n == spared {
			continue
		}
		if err := n.Signal(s); err != nil {
			t.Fatal(err)
		}
	}
}

// awaitIncrement waits until the counter grows.
func awaitIncrement(t *testing.T, n *proctest.Node) {
	t.Helper()
	before := counter(t, n)
	n.Await("an increment is applied", func() bool { return counter(t, n) > before })
}

// counter returns the value of the key n, as soon as the node can serve it.
func counter(t *testing.T, n *proctest.Node) (value int64) {
	t.Helper()
	n.Await("the counter can be read", func() bool {
		c, err := resptest.Dial(n.Client)
		if err != nil {
			return false
		}
		defer c.Close()
		reply, err := c.Do("INCRBY n 0", waittest.Timeout)
		if err != nil {
			return false
		}
		_, err = fmt.Sscanf(reply, ":%d", &value)
		return err == nil
	})
	return value
}
