package clients

import (
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/connectraft/connect/internal/test/proctest"
)

// TestSubscribe watches a seat of example/seats with each client. The libraries resubscribe after their node restarts.
func TestSubscribe(t *testing.T) {
	t.Parallel()
	c := proctest.New(t, proctest.Build(t, "./example/seats"), 1, "")
	c.StartAll()
	c.Ready()
	n := c.Nodes[0]
	// checkWatch expects the messages for the seat named after the test. next returns a message or another line of output.
	checkWatch := func(t *testing.T, reconnects bool, next func() (string, error)) {
		expect := func(text string) {
			t.Helper()
			for line, err := "", error(nil); !strings.Contains(line, text); t.Log(line) {
				if line, err = next(); err != nil {
					t.Fatalf("no message with %s: %v", text, err)
				}
			}
		}
		reserve := func(who string) {
			t.Helper()
			db := redis.NewClient(withLongTimeouts(&redis.Options{Addr: n.Client}))
			defer db.Close()
			if err := db.Do(t.Context(), "reserve", t.Name(), who, "1ns").Err(); err != nil {
				t.Fatal(err)
			}
		}
		expect(`{"who":""`)
		reserve("ann")
		expect(`{"who":"ann"`)
		if err := n.Signal(syscall.SIGTERM); err != nil {
			t.Fatal(err)
		}
		expect(`{"error":{"code":"CLOSED"`)
		c.Wait(n)
		c.Start(n)
		c.Ready()
		if reconnects {
			expect(`{"who":"ann"`)
			reserve("bob")
			expect(`{"who":"bob"`)
		}
	}
	t.Run("go-redis", func(t *testing.T) {
		db := redis.NewClient(withLongTimeouts(&redis.Options{Addr: n.Client}))
		defer db.Close()
		subscription := db.Subscribe(t.Context(), "holder "+t.Name())
		defer subscription.Close()
		messages := subscription.Channel()
		checkWatch(t, true, func() (string, error) { return (<-messages).Payload, nil })
	})
	t.Run("redis-cli", func(t *testing.T) {
		need(t, "redis-cli", "--version")
		checkWatch(t, false, lines(t, command(t, "redis-cli", append(options(t, n), "subscribe", "holder "+t.Name())...)))
	})
	t.Run("redis-py", func(t *testing.T) {
		need(t, python, "-c", "import redis")
		checkWatch(t, true, lines(t, command(t, python, "clients.py", n.Client, "subscribe", "holder "+t.Name())))
	})
	for _, library := range []string{"ioredis", "redis"} {
		t.Run(library, func(t *testing.T) {
			need(t, "node", "-e", "require('"+library+"')")
			checkWatch(t, true, lines(t, command(t, "node", "clients.js", library+"Subscribe", n.Client, "holder "+t.Name())))
		})
	}
}

// lines starts a command that runs until the test ends, and returns a function that reads the next line of its output.
func lines(t *testing.T, c *exec.Cmd) func() (string, error) {
	t.Helper()
	c.Stderr = os.Stderr
	out, err := c.StdoutPipe()
	if err == nil {
		err = c.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Wait() }) // it was killed
	return proctest.Lines(out)
}
