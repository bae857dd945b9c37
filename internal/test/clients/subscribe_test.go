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

// TestSubscribe has each client follow a seat of example/seats. The libraries go on after their node has restarted.
func TestSubscribe(t *testing.T) {
	t.Parallel()
	c := proctest.New(t, proctest.Build(t, "./example/seats"), 1, "")
	c.StartAll()
	c.Ready()
	n := c.Nodes[0]
	// follow expects the messages of the seat with the name of the test. next returns a message or another line.
	follow := func(t *testing.T, reconnects bool, next func() (string, error)) {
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
			db := redis.NewClient(patient(&redis.Options{Addr: n.Client}))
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
		db := redis.NewClient(patient(&redis.Options{Addr: n.Client}))
		defer db.Close()
		subscription := db.Subscribe(t.Context(), "holder "+t.Name())
		defer subscription.Close()
		messages := subscription.Channel()
		follow(t, true, func() (string, error) { return (<-messages).Payload, nil })
	})
	t.Run("redis-cli", func(t *testing.T) {
		need(t, "redis-cli", "--version")
		follow(t, false, lines(t, command(t, "redis-cli", append(options(t, n), "subscribe", "holder "+t.Name())...)))
	})
	t.Run("redis-py", func(t *testing.T) {
		need(t, python, "-c", "import redis")
		follow(t, true, lines(t, command(t, python, "clients.py", n.Client, "subscribe", "holder "+t.Name())))
	})
	for _, library := range []string{"ioredis", "redis"} {
		t.Run(library, func(t *testing.T) {
			need(t, "node", "-e", "require('"+library+"')")
			follow(t, true, lines(t, command(t, "node", "clients.js", library+"Subscribe", n.Client, "holder "+t.Name())))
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
