package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"sync"
	"sync/atomic"
	"time"

	"github.com/connectraft/connect/bench/servers"
	"github.com/connectraft/connect/bench/trial"
	"github.com/connectraft/connect/client"
)

const (
	changePeriod = 10 * time.Millisecond
	writers      = 64
	otherKeys    = 10_000
)

// transientErrors counts retried writes and ErrUnconfirmed errors. Both occur when the machine is starved of CPU.
var transientErrors atomic.Int64

// changes records the send times of writes with consecutive sequence numbers. Change n modifies key n % *watchedKeys.
type changes struct {
	first int
	sent  []time.Time
}

func (c changes) next() int { return c.first + len(c.sent) }

// changeDuring sends 100 changes per second until during returns, and then waits for the responses. The changes are sent
// concurrently, so a slow response does not delay later ones.
func changeDuring(ctx context.Context, c *client.Client, first int, during func(context.Context) error) (changes, error) {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	done := make(chan error, 1)
	go func() { done <- during(ctx) }()
	history := changes{first: first}
	var calls sync.WaitGroup
	for started := time.Now(); ; {
		args := changeArgs{Key: history.next() % *watchedKeys, Number: history.next()}
		history.sent = append(history.sent, time.Now())
		calls.Go(func() {
			_, err := change.Call(ctx, c, args)
			for errors.Is(err, client.ErrUnknown) && ctx.Err() == nil { // Changes are idempotent.
				transientErrors.Add(1)
				_, err = change.Call(ctx, c, args)
			}
			if err != nil {
				fail(err)
			}
		})
		select {
		case <-time.After(time.Duration(len(history.sent))*changePeriod - time.Since(started)):
		case err := <-done:
			calls.Wait()
			return history, errors.Join(context.Cause(ctx), err)
		}
	}
}

// runWriter runs saturate in a child process, and returns its throughput.
func runWriter(ctx context.Context, leader node) (perSecond float64, _ error) {
	self, err := os.Executable()
	if err != nil {
		return 0, err
	}
	command := exec.CommandContext(ctx, self, "-write-to="+leader.Client, flag.Arg(0))
	command.Stderr = os.Stderr
	out, err := command.Output()
	if err != nil {
		return 0, fmt.Errorf("the writer: %w", err)
	}
	err = json.Unmarshal(out, &perSecond)
	return perSecond, err
}

// saturate runs a closed-loop write load, and emits its throughput, excluding the warm-up.
func saturate(ctx context.Context, t *trial.Task, emit func(any) error) error {
	c, err := node{servers.Node{Client: *writeTo}}.open()
	if err != nil {
		return err
	}
	defer func() { _ = c.Close() }()
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	var count atomic.Int64
	for range writers {
		go func() {
			for ; ctx.Err() == nil; count.Add(1) {
				key := -1 - rand.N(otherKeys)                                      // Negative keys are not watched.
				if _, err := bump.Call(context.Background(), c, key); err != nil { // Closing the client aborts the call.
					fail(err)
				}
			}
		}()
	}
	if err := sleep(ctx, t.WarmUp); err != nil {
		return err
	}
	before, started := count.Load(), time.Now()
	if err := sleep(ctx, t.Duration); err != nil {
		return err
	}
	return emit(float64(count.Load()-before) / time.Since(started).Seconds())
}
