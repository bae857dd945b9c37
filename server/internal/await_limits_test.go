package internal_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/test/memnet"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// The timeouts cover each step from the start of a wait to the response of its write.
func TestDeadlineLosesNoJob(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		c := start(t, service(), 3)
		follower := c.Servers[(c.leader()+1)%3]
		for i, caller := range []statemachine.Caller{c.caller, follower, follower.Session()} {
			queue, received, timeouts := fmt.Sprint(i), 0, 0
			for timeout := 20 * time.Microsecond; timeout < 100*time.Millisecond; timeout += timeout / 4 {
				c.put(queue)
				ctx, cancel := context.WithTimeout(t.Context(), timeout)
				job, err := take.Await(ctx, caller, takeArgs{Queue: queue})
				cancel()
				switch {
				case err == nil && job == received+1:
					received++
				case errors.Is(err, client.ErrUnavailable):
					t.Fatalf("%T: a healthy cluster is reported as unavailable: %v", caller, err)
				case errors.Is(err, context.DeadlineExceeded) && node.OutcomeOf(err) == node.NotApplied:
					timeouts++
				default:
					t.Fatalf("%T with %v: got job %d after job %d, and %v", caller, timeout, job, received, err)
				}
			}
			if received == 0 || timeouts == 0 {
				t.Errorf("%T: got %d jobs and %d timeouts, want both", caller, received, timeouts)
			}
		}
	})
}

func TestUnknownOutcomeIsNoContextError(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		c := start(t, service(), 1)
		c.put("q")
		dropResponses := func() {
			nettest.Network(t).Drop(func(p memnet.Packet) bool { return p.To == memnet.ClientHost })
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()

		_, err := take.Await(ctx, interceptor{c.caller, dropResponses, 0}, takeArgs{Queue: "q"})
		if !errors.Is(err, client.ErrUnknown) || errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("got %v, want only ErrUnknown", err)
		}
	})
}

func TestShortestWaitGetsReadyJob(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		c := start(t, service(), 3)
		for i := range c.Servers {
			post := func() string { return c.post(t.Context(), i, "q", "Connect-Wait", "1ns") }
			redis := func() string { return c.redis(t.Context(), i, "await 0.000001 take q w") }
			c.put("q")
			expect(t, background(post), fmt.Sprint("200 ", 2*i+1))
			expect(t, background(post), "EMPTY")
			c.put("q")
			expect(t, background(redis), fmt.Sprint(":", 2*i+2))
			expect(t, background(redis), "EMPTY")
		}
		if misses := c.misses("q"); misses > 0 {
			t.Errorf("%d claims were empty", misses)
		}
	})
}

func TestFullLeaderSuggestsNoOtherNode(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		c := start(t, service(), 3, func(cfg *config.Config) { cfg.Limits.Subscribers = 1 })
		waiters[0].start(t.Context(), c, c.leader())
		for i := range c.Servers {
			for _, w := range waiters {
				got := w.wait(t.Context(), c, i)
				if !strings.Contains(got, "limits.subscribers") || strings.Contains(got, "another node") {
					t.Errorf("node %d: got %q", i+1, got)
				}
			}
		}
	})
}

func TestWaiterAtMemoryLimit(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		add := statemachine.Write("put", func(s *queues, _ statemachine.Meta, name string) (int, error) {
			s.Jobs.Set(name, 1)
			return 1, nil
		}).Frees()
		ready := func(s *queues, a takeArgs) int { return s.Jobs.At(a.Queue) }
		frees := statemachine.Write("drop", func(*queues, statemachine.Meta, takeArgs) (int, error) { return 1, nil }).
			Frees().Waits(ErrEmpty, ready)
		c := start(t, server.Typed(newQueues, add, take, frees), 1, func(cfg *config.Config) {
			cfg.Limits.Memory = 1 << 10 // less than any process uses
		})
		for !c.Servers[0].Node().MemoryFull() {
			time.Sleep(waiterDelay)
		}

		var results []<-chan string
		for _, w := range waiters {
			results = append(results, w.start(t.Context(), c, 0))
		}
		freed := background(func() string { return fmt.Sprint(frees.Await(t.Context(), c.caller, takeArgs{Queue: "q"})) })
		expect(t, results[1], "")
		if _, err := add.Call(t.Context(), c.caller, "q"); err != nil {
			t.Fatal(err)
		}
		expect(t, freed, "1 <nil>")

		time.Sleep(15 * time.Second) // the Go client retries until its timeout
		for i, want := range []string{"MEMORYFULL", "memory full", "MEMORYFULL", "MEMORYFULL"} {
			expect(t, results[i], want)
		}
	})
}
