package main

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/connectraft/connect/bench/trial"
	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/internal/operate/load"
	"github.com/connectraft/connect/statemachine"
)

const (
	watcherCount    = 10_000
	connections     = 9
	rounds          = 3
	deliveryTimeout = 10 * time.Second // A change that takes longer counts as missing.
)

// experiment alternates phases with and without watchers on one cluster.
type experiment struct {
	*cluster
	task *trial.Task
	last changes // changes sent in the latest phase
}

func measureWatchers(ctx context.Context, t *trial.Task, emit func(any) error) error {
	c, err := startCluster(ctx, t.Directory)
	if err != nil {
		return err
	}
	defer c.close()
	if err := trial.Settle(ctx, c.servers.Processes()); err != nil {
		return err
	}

	e := &experiment{cluster: c, task: t, last: changes{first: 1}}
	if _, err := e.phase(ctx); err != nil { // Warm up the state and the nodes' buffers.
		return err
	}
	for round := range rounds {
		o := trial.Outcome{Row: t.Rows[0].Name, Result: new(load.Result), Watches: new(trial.Watches)}
		phases := []func(context.Context, *trial.Outcome) error{e.withWatchers, e.withoutWatchers}
		for i := range phases {
			if err := phases[(round+i)%2](ctx, &o); err != nil {
				return err
			}
		}
		o.Watches.TransientErrors = transientErrors.Swap(0)
		if err := emit(o); err != nil {
			return err
		}
	}
	return nil
}

// phase sends changes for the task's duration, and returns the throughput of the background writer, if enabled.
func (e *experiment) phase(ctx context.Context) (perSecond float64, err error) {
	e.last, err = changeDuring(ctx, e.client, e.last.next(), func(ctx context.Context) (err error) {
		if !*hasWriter {
			return sleep(ctx, e.task.Duration)
		}
		perSecond, err = runWriter(ctx, e.nodes[0])
		return err
	})
	return perSecond, err
}

func (e *experiment) withoutWatchers(ctx context.Context, o *trial.Outcome) (err error) {
	if !*hasWriter {
		return nil
	}
	if _, err := e.memory(ctx); err != nil { // Force a garbage collection, as withWatchers does.
		return err
	}
	o.Watches.BaselineRate, err = e.phase(ctx)
	return err
}

func (e *experiment) withWatchers(ctx context.Context, o *trial.Outcome) error {
	nodesBefore, err := e.memory(ctx)
	if err != nil {
		return err
	}
	clientBefore := ownMemory()
	watchCtx, fail := context.WithCancelCause(ctx)
	set := new(watcherSet)
	stop := sync.OnceFunc(func() { fail(nil); set.close() })
	defer stop()
	if err := set.start(watchCtx, e.nodes, fail); err != nil {
		return err
	}
	clientBytes := ownMemory() - clientBefore // Measure before the watchers accumulate samples.
	if o.PerSecond, err = e.phase(watchCtx); err != nil {
		return err
	}
	for deadline := time.Now().Add(deliveryTimeout); !set.isCaughtUp(e.last) && time.Now().Before(deadline); {
		if err := sleep(watchCtx, changePeriod); err != nil {
			return err
		}
	}
	nodesAfter, err := e.memory(ctx) // Measure after the changes, to include buffer growth.
	if err != nil {
		return err
	}
	if !*hasWriter { // A writer's log entries would dominate the memory use.
		for i := range nodesAfter {
			o.Watches.NodeBytes += (nodesAfter[i] - nodesBefore[i]) / watcherCount
		}
		o.Watches.ClientBytes = clientBytes / watcherCount
	}
	stop()
	var delays []time.Duration
	for _, w := range set.watchers {
		arrived, missing := w.delays(e.last, *watchedKeys)
		delays, o.Watches.Missing = append(delays, arrived...), o.Watches.Missing+missing
	}
	o.Watches.Delays = summarize(delays)
	return e.awaitWatchers(ctx, 0)
}

// watcherSet holds the watchers of one phase, and their clients.
type watcherSet struct {
	clients  []*client.Client
	watchers []*watcher
	running  sync.WaitGroup
}

// start returns once every watcher has received its initial result. Errors are passed to fail, which must cancel ctx.
func (set *watcherSet) start(ctx context.Context, nodes []node, fail func(error)) error {
	for i := range connections {
		c, err := nodes[i%len(nodes)].open()
		if err != nil {
			return err
		}
		set.clients = append(set.clients, c)
	}
	var started sync.WaitGroup
	for i := range watcherCount {
		w := &watcher{key: i % *watchedKeys}
		set.watchers = append(set.watchers, w)
		started.Add(1)
		set.running.Go(func() { fail(w.run(ctx, set.clients[i / *watchedKeys % connections], sync.OnceFunc(started.Done))) })
	}
	started.Wait()
	return context.Cause(ctx)
}

// isCaughtUp reports whether every watcher has received the last change of its key.
func (set *watcherSet) isCaughtUp(c changes) bool {
	for _, w := range set.watchers {
		next := int(w.change.Load()) + *watchedKeys
		if max(next, c.firstOf(w.key, *watchedKeys)) < c.next() {
			return false
		}
	}
	return true
}

// close waits for the watchers to exit, and closes the clients. The caller must cancel the watchers' context first.
func (set *watcherSet) close() {
	set.running.Wait()
	for _, c := range set.clients {
		_ = c.Close()
	}
}

// watcher records the arrival times of one key's changes.
type watcher struct {
	key      int
	change   atomic.Int64 // latest sequence number received
	arrivals []arrival
}

type arrival struct {
	change int
	at     time.Time
}

// run watches the key until ctx is canceled. It calls started after each result and on exit, so started must be idempotent.
func (w *watcher) run(ctx context.Context, c *client.Client, started func()) error {
	defer started()
	ctx, cancel := context.WithCancel(ctx) // Avoid contention on the shared context.
	defer cancel()
	for result, err := range get.Watch(ctx, c, getArgs{Key: w.key}) {
		if errors.Is(err, statemachine.ErrUnconfirmed) {
			transientErrors.Add(1)
			continue
		}
		if err != nil {
			return err
		}
		w.arrivals = append(w.arrivals, arrival{result.Change, time.Now()})
		w.change.Store(int64(result.Change))
		started()
	}
	return errors.New("a watch stopped without an error")
}

// delays returns, for each change of the watcher's key, the time until it received that change or a later one.
func (w *watcher) delays(c changes, keys int) (delays []time.Duration, missing int) {
	arrivals := w.arrivals
	for n := c.firstOf(w.key, keys); n < c.next(); n += keys {
		for len(arrivals) > 0 && arrivals[0].change < n {
			arrivals = arrivals[1:]
		}
		if len(arrivals) == 0 {
			missing++
			continue
		}
		delays = append(delays, arrivals[0].at.Sub(c.sent[n-c.first]))
	}
	return delays, missing
}

// firstOf returns the lowest sequence number that is at least c.first and maps to key.
func (c changes) firstOf(key, keys int) int { return c.first + (key-c.first%keys+keys)%keys }
