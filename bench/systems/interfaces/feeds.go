package main

import (
	"context"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/connectraft/connect/bench/machine"
	"github.com/connectraft/connect/bench/trial"
	"github.com/connectraft/connect/internal/operate/load"
)

// feedTimeout limits a row beyond its duration, so that a missing event fails the run.
const feedTimeout = 2 * time.Minute

// broker stores and delivers orders as events.
type broker interface {
	system
	// publish appends events to a topic, and waits until they are durable. It is not safe for concurrent use.
	publish(ctx context.Context, topic string, count int) error
	// subscribe opens a connection that delivers a topic from its first event, until ctx is done. next waits for one event.
	subscribe(ctx context.Context, topic string) (next func() error, _ error)
}

// measureCatchUp measures how fast one consumer receives row.Keys stored events.
func measureCatchUp(ctx context.Context, b broker, row trial.Row, outcome *trial.Outcome) error {
	ctx, cancel := context.WithTimeout(ctx, feedTimeout)
	defer cancel()
	if err := b.publish(ctx, "backlog", row.Keys); err != nil {
		return err
	}
	if err := trial.Settle(ctx, b.Processes()); err != nil {
		return err
	}

	start := time.Now()
	next, err := b.subscribe(ctx, "backlog")
	for i := 0; err == nil && i < row.Keys; i++ {
		err = next()
	}
	outcome.Record(trial.PerSecond, float64(row.Keys)/time.Since(start).Seconds())
	return err
}

// measureFanOut publishes row.Rate events per second to row.Clients consumers. A delay starts when the event's write is sent.
func measureFanOut(ctx context.Context, b broker, row trial.Row, outcome *trial.Outcome) error {
	ctx, cancel := context.WithTimeout(ctx, row.WarmUp+row.Duration+feedTimeout)
	defer cancel()
	topic := fmt.Sprint("live", row.Clients)
	consumers, err := subscribeAll(ctx, b, topic, row.Clients)
	if err != nil {
		return err
	}

	interval := time.Duration(float64(time.Second) / row.Rate)
	warmUp := int(row.WarmUp / interval)
	sent := make([]time.Time, warmUp+max(1, int(row.Duration/interval)))
	received := make([][]time.Time, len(consumers))
	var running errgroup.Group
	for i, next := range consumers {
		running.Go(func() error {
			for range sent {
				if err := next(); err != nil {
					return err
				}
				received[i] = append(received[i], time.Now())
			}
			return nil
		})
	}

	var cpuBefore time.Duration
	ticks := time.Tick(interval)
	for n := range sent {
		<-ticks
		if n == warmUp {
			cpuBefore, _ = machine.TotalCPUTime(b.Processes()) // the second call reports an error
		}
		sent[n] = time.Now()
		if err := b.publish(ctx, topic, 1); err != nil {
			return err
		}
	}
	if err := running.Wait(); err != nil {
		return err
	}
	cpuAfter, err := machine.TotalCPUTime(b.Processes())

	var delays []time.Duration
	for _, times := range received {
		for n := warmUp; n < len(sent); n++ {
			delays = append(delays, times[n].Sub(sent[n]))
		}
	}
	slices.Sort(delays)
	outcome.Record(trial.MedianDelay, load.Milliseconds(delays[len(delays)/2]))
	outcome.Record(trial.CPUPerEvent, load.Milliseconds(cpuAfter-cpuBefore)/float64(len(sent)-warmUp))
	return err
}

// subscribeAll publishes one event, and returns when every consumer has received it.
func subscribeAll(ctx context.Context, b broker, topic string, count int) ([]func() error, error) {
	if err := b.publish(ctx, topic, 1); err != nil {
		return nil, err
	}

	consumers := make([]func() error, count)
	var starting errgroup.Group
	starting.SetLimit(32)
	for i := range consumers {
		starting.Go(func() (err error) {
			if consumers[i], err = b.subscribe(ctx, topic); err != nil {
				return err
			}
			return consumers[i]()
		})
	}
	return consumers, starting.Wait()
}
