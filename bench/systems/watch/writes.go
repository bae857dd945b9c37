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

// setbacks counts changes that were sent again, and subscribers that were told ErrUnconfirmed. Both happen on a starved machine.
var setbacks atomic.Int64

// changes are timed writes with consecutive numbers. Change n goes to the key n % *answers.
type changes struct {
	first int
	sent  []time.Time
}

// next returns the number after the last change.
func (c changes) next() int { return c.first + len(c.sent) }

// changeDuring sends 100 changes a second while during runs, and waits for their answers. A slow answer delays no later change.
func changeDuring(ctx context.Context, c *client.Client, first int, during func(context.Context) error) (changes, error) {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	ended := make(chan error, 1)
	go func() { ended <- during(ctx) }()
	made := changes{first: first}
	var calls sync.WaitGroup
	for begun := time.Now(); ; {
		args := changeArgs{Key: made.next() % *answers, Number: made.next()}
		made.sent = append(made.sent, time.Now())
		calls.Go(func() {
			_, err := change.Call(ctx, c, args)
			for errors.Is(err, client.ErrUnknown) && ctx.Err() == nil { // a change may be applied twice
				setbacks.Add(1)
				_, err = change.Call(ctx, c, args)
			}
			if err != nil {
				fail(err)
			}
		})
		select {
		case <-time.After(time.Duration(len(made.sent))*changePeriod - time.Since(begun)):
		case err := <-ended:
			calls.Wait()
			return made, errors.Join(context.Cause(ctx), err)
		}
	}
}

// runWriter runs saturate in another process, and returns its writes a second.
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

// saturate writes as fast as the cluster answers, and emits the rate after the warm-up.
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
				if _, err := bump.Call(context.Background(), c, key); err != nil { // closing the client ends the call
					fail(err)
				}
			}
		}()
	}
	if err := sleep(ctx, t.WarmUp); err != nil {
		return err
	}
	before, begun := count.Load(), time.Now()
	if err := sleep(ctx, t.Duration); err != nil {
		return err
	}
	return emit(float64(count.Load()-before) / time.Since(begun).Seconds())
}
