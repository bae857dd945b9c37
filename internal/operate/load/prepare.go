package load

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"
)

// Prepare tries one request of each kind that the plan has, and then writes every key, so that reads find something.
// The error is that of the first request that fails.
func Prepare(ctx context.Context, plan Plan, dial Dial) error {
	if err := try(ctx, plan, dial, newValues(plan.ValueBytes)); err != nil || plan.Reads == 0 {
		return err
	}
	return Fill(ctx, plan, dial)
}

// Fill writes every key of the plan once, with all its clients.
func Fill(ctx context.Context, plan Plan, dial Dial) error {
	values := newValues(plan.ValueBytes)
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var next atomic.Int64
	var clients sync.WaitGroup
	for i := range plan.Clients {
		clients.Go(func() {
			if err := fill(ctx, plan, dial, i, values, &next); err != nil {
				cancel(err)
			}
		})
	}
	clients.Wait()
	return context.Cause(ctx)
}

// try makes sure that the system knows the requests.
func try(ctx context.Context, plan Plan, dial Dial, values values) error {
	conn, err := dial(ctx, 0)
	if err != nil {
		return err
	}
	requests := []Request{{Value: values.draw(newRandom())}}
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

// fill writes the keys that no other client has taken.
func fill(ctx context.Context, plan Plan, dial Dial, client int, values values, next *atomic.Int64) error {
	conn, err := dial(ctx, client)
	if err != nil {
		return err
	}
	random, underway := newRandom(), 0
	for key := next.Add(1) - 1; err == nil && (underway > 0 || key < int64(plan.Keys)); {
		if underway < plan.Depth && key < int64(plan.Keys) {
			err = conn.Send(ctx, Request{Key: int(key), Value: values.draw(random)})
			key, underway = next.Add(1)-1, underway+1
			continue
		}
		err = conn.Receive(ctx)
		underway--
	}
	return cmp.Or(err, conn.Close())
}
