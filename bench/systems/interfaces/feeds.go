package main

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"sync/atomic"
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
	// publish appends events to a topic, and waits until they are durable. padding is added to the size of each. It is
	// not safe for concurrent use.
	publish(ctx context.Context, topic string, count, padding int) error
	// subscribe opens a connection that delivers a topic from its first event, until ctx is done. next waits for one event.
	subscribe(ctx context.Context, topic string) (next func() error, _ error)
}

// measureCatchUp measures how fast one consumer receives row.Keys stored events.
func measureCatchUp(ctx context.Context, b broker, row trial.Row, outcome *trial.Outcome) error {
	ctx, cancel := context.WithTimeout(ctx, feedTimeout)
	defer cancel()
	topic := rand.Text()
	if err := b.publish(ctx, topic, row.Keys, row.ValueBytes); err != nil {
		return err
	}
	if err := trial.Settle(ctx, b.Processes()); err != nil {
		return err
	}

	cpuBefore, _ := machine.TotalCPUTime(b.Processes()) // the second call reports an error
	start := time.Now()
	if err := readBacklog(ctx, b, topic, row); err != nil {
		return err
	}
	outcome.Record(trial.PerSecond, float64(row.Keys)/time.Since(start).Seconds())
	cpuAfter, err := machine.TotalCPUTime(b.Processes())
	outcome.Record(trial.CPUPerBacklogEvent, 1000*load.Milliseconds(cpuAfter-cpuBefore)/float64(row.Keys))
	return err
}

// readBacklog connects, and receives the first row.Keys events of a topic.
func readBacklog(ctx context.Context, b broker, topic string, row trial.Row) error {
	if c, isConnect := b.(*connect); isConnect && row.Operation == trial.ClientCatchUp {
		return c.readInGo(ctx, topic, row.Keys)
	}

	next, err := b.subscribe(ctx, topic)
	for i := 0; err == nil && i < row.Keys; i++ {
		err = next()
	}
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
		if err := b.publish(ctx, topic, 1, 0); err != nil {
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

// writeSlices is the number of times that measureFanOutWrites alternates.
const writeSlices = 3

// measureFanOutWrites measures how much the load of measureFanOut slows down row.Depth writers of other data. The feed's publisher
// always runs, and alternates between the consumers' topic and another one.
func measureFanOutWrites(ctx context.Context, c *connect, row trial.Row, outcome *trial.Outcome) error {
	ctx, cancel := context.WithTimeout(ctx, 2*row.Duration+feedTimeout)
	defer cancel()
	consumed := rand.Text()
	consumers, err := subscribeAll(ctx, c, consumed, row.Clients)
	if err != nil {
		return err
	}
	var received atomic.Int64
	for _, next := range consumers {
		go func() {
			for next() == nil { // a consumer that fails leaves received too low
				received.Add(1)
			}
		}()
	}

	// The first slice is a warm-up.
	if _, _, err := writeAndPublish(ctx, c, row, "unconsumed"); err != nil {
		return err
	}
	var without, with float64
	for range writeSlices {
		rate, _, err := writeAndPublish(ctx, c, row, "unconsumed")
		if err != nil {
			return err
		}
		without += rate

		received.Store(0)
		rate, published, err := writeAndPublish(ctx, c, row, consumed)
		if err != nil {
			return err
		}
		with += rate
		if err := trial.Await(ctx, "the consumers lack events", func(context.Context) error {
			if missing := int64(published*row.Clients) - received.Load(); missing != 0 {
				return fmt.Errorf("%d are missing", missing)
			}
			return nil
		}); err != nil {
			return err
		}
	}
	outcome.Record(trial.PerSecond, with/writeSlices)
	outcome.Record(trial.WriteRatio, with/without)
	return nil
}

// writeAndPublish runs one slice of measureFanOutWrites. It returns the writers' rate and the number of events.
func writeAndPublish(ctx context.Context, c *connect, row trial.Row, topic string) (rate float64, published int, _ error) {
	writes := trial.Row{Name: row.Name, Plan: load.Plan{Clients: row.Depth, Depth: 1, Keys: 10_000}}
	put := func(ctx context.Context, r load.Request) error { return c.put(ctx, r.Key, "") }
	dial := func(context.Context, int) (load.Conn, error) { return &trial.Caller{Do: put}, nil }

	result, err := writes.RunDuring(ctx, dial, func(func()) (err error) {
		ticks := time.Tick(time.Duration(float64(time.Second) / row.Rate))
		for start := time.Now(); err == nil && time.Since(start) < row.Duration/writeSlices; published++ {
			<-ticks
			err = c.publish(ctx, topic, 1, 0)
		}
		return err
	})
	return result.PerSecond, published, err
}

// subscribeAll publishes one event, and returns when every consumer has received it.
func subscribeAll(ctx context.Context, b broker, topic string, count int) ([]func() error, error) {
	if err := b.publish(ctx, topic, 1, 0); err != nil {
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
