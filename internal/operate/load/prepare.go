package load

import (
	"cmp"
	"context"
	"sync/atomic"

	"golang.org/x/sync/errgroup"
)

// Prepare checks that the service supports the plan's requests. If the plan includes reads, it then populates every key. It
// returns the first error.
func Prepare(ctx context.Context, plan Plan, dial Dial) error {
	if err := probe(ctx, plan, dial, newValues(plan.ValueBytes)); err != nil || plan.Reads == 0 {
		return err
	}
	return Fill(ctx, plan, dial)
}

// Fill writes every key of the plan once, using all clients concurrently.
func Fill(ctx context.Context, plan Plan, dial Dial) error {
	values := newValues(plan.ValueBytes)
	var next atomic.Int64
	clients, ctx := errgroup.WithContext(ctx)
	for i := range plan.Clients {
		clients.Go(func() error { return fill(ctx, plan, dial, i, values, &next) })
	}
	return clients.Wait()
}

// probe sends one request of each kind, to fail early if the service does not support it.
func probe(ctx context.Context, plan Plan, dial Dial, values values) error {
	conn, err := dial(ctx, 0)
	if err != nil {
		return err
	}
	requests := []Request{{Value: values.pick(newRandom())}}
	if plan.Reads > 0 {
		requests = append(requests, Request{IsRead: true})
	}
	for _, request := range requests {
		if err = conn.Send(ctx, request); err == nil {
			err = conn.Receive(ctx)
		}
		if err != nil {
			break
		}
	}
	return cmp.Or(err, conn.Close())
}

// fill claims keys from the shared counter next and writes them.
func fill(ctx context.Context, plan Plan, dial Dial, client int, values values, next *atomic.Int64) error {
	conn, err := dial(ctx, client)
	if err != nil {
		return err
	}
	random, pending := newRandom(), 0
	for key := next.Add(1) - 1; err == nil && (pending > 0 || key < int64(plan.Keys)); {
		if pending < plan.Depth && key < int64(plan.Keys) {
			err = conn.Send(ctx, Request{Key: int(key), Value: values.pick(random)})
			key, pending = next.Add(1)-1, pending+1
			continue
		}
		err = conn.Receive(ctx)
		pending--
	}
	return cmp.Or(err, conn.Close())
}
