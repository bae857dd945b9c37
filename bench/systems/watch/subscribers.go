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
	subscriberCount = 10_000
	connections     = 9
	rounds          = 3
	patience        = 10 * time.Second // after this time a change or a job is missing
)

// experiment alternates phases with and without subscribers on one cluster.
type experiment struct {
	*cluster
	task *trial.Task
	last changes // of the last phase
}

func measureSubscribers(ctx context.Context, t *trial.Task, emit func(any) error) error {
	c, err := startCluster(ctx, t.Directory)
	if err != nil {
		return err
	}
	defer c.close()
	e := &experiment{cluster: c, task: t, last: changes{first: 1}}
	if _, err := e.phase(ctx); err != nil { // the first phase also fills the state and the nodes' buffers
		return err
	}
	for round := range rounds {
		o := trial.Outcome{Row: t.Rows[0].Name, Result: new(load.Result), Following: new(trial.Following)}
		phases := []func(context.Context, *trial.Outcome) error{e.withSubscribers, e.withoutSubscribers}
		for i := range phases {
			if err := phases[(round+i)%2](ctx, &o); err != nil {
				return err
			}
		}
		o.Following.Setbacks = setbacks.Swap(0)
		if err := emit(o); err != nil {
			return err
		}
	}
	return nil
}

// phase makes the timed changes, and returns the rate of the writer if there is one.
func (e *experiment) phase(ctx context.Context) (perSecond float64, err error) {
	e.last, err = changeDuring(ctx, e.client, e.last.next(), func(ctx context.Context) (err error) {
		if !*writer {
			return sleep(ctx, e.task.Duration)
		}
		perSecond, err = runWriter(ctx, e.nodes[0])
		return err
	})
	return perSecond, err
}

func (e *experiment) withoutSubscribers(ctx context.Context, o *trial.Outcome) (err error) {
	if !*writer {
		return nil
	}
	if _, err := e.memory(ctx); err != nil { // both kinds of phase begin after a garbage collection
		return err
	}
	o.Following.Without, err = e.phase(ctx)
	return err
}

func (e *experiment) withSubscribers(ctx context.Context, o *trial.Outcome) error {
	nodesBefore, err := e.memory(ctx)
	if err != nil {
		return err
	}
	clientBefore := ownMemory()
	following, fail := context.WithCancelCause(ctx)
	a := new(audience)
	leave := sync.OnceFunc(func() { fail(nil); a.close() })
	defer leave()
	if err := a.subscribe(following, e.nodes, fail); err != nil {
		return err
	}
	clientBytes := ownMemory() - clientBefore // before the subscribers record arrivals
	if o.PerSecond, err = e.phase(following); err != nil {
		return err
	}
	for end := time.Now().Add(patience); !a.hasAll(e.last) && time.Now().Before(end); {
		if err := sleep(following, changePeriod); err != nil {
			return err
		}
	}
	nodesAfter, err := e.memory(ctx) // after the changes, so that buffers that have grown count too
	if err != nil {
		return err
	}
	if !*writer { // else the writer's log entries would hide the subscribers
		for i := range nodesAfter {
			o.Following.NodeBytes += (nodesAfter[i] - nodesBefore[i]) / subscriberCount
		}
		o.Following.ClientBytes = clientBytes / subscriberCount
	}
	leave()
	var delays []time.Duration
	for _, s := range a.subscribers {
		arrived, missing := s.delays(e.last, *answers)
		delays, o.Following.Missing = append(delays, arrived...), o.Following.Missing+missing
	}
	o.Following.Delays = summarize(delays)
	return e.awaitSubscribers(ctx, 0)
}

// audience is the subscribers of one phase, and their clients.
type audience struct {
	clients     []*client.Client
	subscribers []*subscriber
	loops       sync.WaitGroup
}

// subscribe returns when every subscriber has its first answer. Any error of a subscriber goes to fail, which ends ctx.
func (a *audience) subscribe(ctx context.Context, nodes []node, fail func(error)) error {
	for i := range connections {
		c, err := nodes[i%len(nodes)].open()
		if err != nil {
			return err
		}
		a.clients = append(a.clients, c)
	}
	var begun sync.WaitGroup
	for i := range subscriberCount {
		s := &subscriber{key: i % *answers}
		a.subscribers = append(a.subscribers, s)
		begun.Add(1)
		a.loops.Go(func() { fail(s.follow(ctx, a.clients[i / *answers % connections], sync.OnceFunc(begun.Done))) })
	}
	begun.Wait()
	return context.Cause(ctx)
}

// hasAll reports whether every subscriber has the last change of its key.
func (a *audience) hasAll(c changes) bool {
	for _, s := range a.subscribers {
		next := int(s.change.Load()) + *answers
		if max(next, c.firstOf(s.key, *answers)) < c.next() {
			return false
		}
	}
	return true
}

// close waits for the loops, whose context must have ended.
func (a *audience) close() {
	a.loops.Wait()
	for _, c := range a.clients {
		_ = c.Close()
	}
}

// subscriber records when changes of one key arrive.
type subscriber struct {
	key      int
	change   atomic.Int64 // in the last answer
	arrivals []arrival
}

type arrival struct {
	change int
	at     time.Time
}

// follow calls begun after each answer, and when it ends.
func (s *subscriber) follow(ctx context.Context, c *client.Client, begun func()) error {
	defer begun()
	ctx, cancel := context.WithCancel(ctx) // so that the loops do not contend for one context
	defer cancel()
	for result, err := range get.Watch(ctx, c, getArgs{Key: s.key}) {
		if errors.Is(err, statemachine.ErrUnconfirmed) {
			setbacks.Add(1)
			continue
		}
		if err != nil {
			return err
		}
		s.arrivals = append(s.arrivals, arrival{result.Change, time.Now()})
		s.change.Store(int64(result.Change))
		begun()
	}
	return errors.New("a subscriber has ended without an error")
}

// delays returns, for each change of the subscriber's key, the time until an answer had that change or a later one.
func (s *subscriber) delays(c changes, keys int) (delays []time.Duration, missing int) {
	arrivals := s.arrivals
	for n := c.firstOf(s.key, keys); n < c.next(); n += keys {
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

// firstOf returns the first number from c.first on that goes to a key.
func (c changes) firstOf(key, keys int) int { return c.first + (key-c.first%keys+keys)%keys }
