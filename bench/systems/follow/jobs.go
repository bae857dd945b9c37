package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/connectraft/connect/bench/trial"
	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/example/queue/queue"
	"github.com/connectraft/connect/internal/operate/load"
)

// job is the payload of every job.
const job = "wash"

// receipt says when a worker was told of a job, and when it had claimed the job. A worker's first receipt has no job: it says
// that the worker waits.
type receipt struct{ told, claimed time.Time }

// measureWorker submits one job at a time, and emits how soon the worker had them.
func measureWorker(ctx context.Context, t *trial.Task, emit func(any) error) error {
	work := map[string]func(*waiter, context.Context) error{"go": (*waiter).inGo, "stream": (*waiter).curlStream,
		"long": (*waiter).curlLong, "subscribe": (*waiter).subscribe, "subscribe-piped": (*waiter).subscribePiped,
		"blpop": (*waiter).blpop}[*worker]
	if work == nil {
		return fmt.Errorf("-worker %s: there is no such worker", *worker)
	}
	program, submit := "queue", func(ctx context.Context, c *client.Client) error {
		_, err := queue.Submit.Call(ctx, c, queue.SubmitArgs{Job: job})
		return err
	}
	if *worker == "blpop" {
		program, submit = "kv", func(ctx context.Context, c *client.Client) error {
			_, err := c.Write(ctx, client.Command("RPUSH", "jobs", job))
			return err
		}
	}
	c, err := startCluster(ctx, t.Directory, program)
	if err != nil {
		return err
	}
	defer c.close()
	ctx, fail := context.WithCancelCause(ctx)
	w := &waiter{node: c.nodes[1], receipts: make(chan receipt, 1)}
	w.running.Go(func() { fail(fmt.Errorf("the worker has ended: %w", work(w, ctx))) })
	defer w.running.Wait()
	defer fail(nil)

	if _, err := w.nextReceipt(ctx); err != nil {
		return err
	}
	var jobs trial.Jobs
	for _, length := range []time.Duration{t.WarmUp, t.Duration} {
		if jobs, err = w.timeJobs(ctx, length, func() error { return submit(ctx, c.client) }); err != nil {
			return err
		}
	}
	return emit(trial.Outcome{Row: t.Rows[0].Name, Jobs: &jobs, Result: &load.Result{PerSecond: float64(jobs.Told.Count) / t.Duration.Seconds()}})
}

// timeJobs submits jobs for some time. The pauses are random, so that jobs do not keep step with a timer of the nodes.
func (w *waiter) timeJobs(ctx context.Context, length time.Duration, submit func() error) (trial.Jobs, error) {
	var told, claimed []time.Duration
	for end := time.Now().Add(length); time.Now().Before(end); {
		if err := sleep(ctx, 20*time.Millisecond+rand.N(10*time.Millisecond)); err != nil {
			return trial.Jobs{}, err
		}
		sent := time.Now()
		if err := submit(); err != nil {
			return trial.Jobs{}, errors.Join(context.Cause(ctx), err)
		}
		r, err := w.nextReceipt(ctx)
		if err != nil {
			return trial.Jobs{}, err
		}
		if r.told.Before(sent) || r.claimed.IsZero() {
			return trial.Jobs{}, errors.New("the worker was told of a change that was not this job")
		}
		told, claimed = append(told, r.told.Sub(sent)), append(claimed, r.claimed.Sub(sent))
	}
	return trial.Jobs{Told: summarize(told), Claimed: summarize(claimed)}, nil
}

func (w *waiter) nextReceipt(ctx context.Context) (receipt, error) {
	select {
	case r := <-w.receipts:
		return r, nil
	case <-time.After(patience):
		return receipt{}, fmt.Errorf("the worker is silent for %v", patience)
	case <-ctx.Done():
		return receipt{}, context.Cause(ctx)
	}
}
