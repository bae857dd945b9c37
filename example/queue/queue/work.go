package queue

import (
	"context"
	"errors"
	"log"
	"sync"
	"time"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/statemachine"
)

// Work calls do for one job at a time, and blocks while none is ready. It retries through outages, and returns only when ctx is
// done or the cluster rejects the worker.
//
// Work renews the lease while do runs, and cancels do's context once the lease may have expired. If do returns nil, Work finishes
// the job. Otherwise the job is requeued when its lease expires. Choose a leaseTime longer than an election, such as 10 seconds.
func Work(ctx context.Context, c *client.Client, leaseTime time.Duration, do func(context.Context, Lease) error) error {
	w := &worker{cluster: retryingClient{c}, leaseTime: leaseTime, do: do}
	for {
		claims := &timedClient{Client: c}
		lease, err := Claim.Await(ctx, claims, ClaimArgs{For: leaseTime})
		if err == nil {
			w.runJob(ctx, lease, claims.sentAt)
		} else if !isOutage(err) || ctx.Err() != nil { // a job whose claim is lost is requeued when its lease expires
			return err
		}
	}
}

type worker struct {
	cluster   retryingClient
	leaseTime time.Duration
	do        func(context.Context, Lease) error
}

// runJob runs a job whose claim was sent at sentAt, and logs any error.
func (w *worker) runJob(ctx context.Context, lease Lease, sentAt time.Time) {
	jobCtx, stop := context.WithCancelCause(ctx)
	var renewing sync.WaitGroup
	renewing.Go(func() { stop(w.renewLease(jobCtx, lease.Token, sentAt)) })
	err := w.do(jobCtx, lease)
	stop(nil)
	renewing.Wait()
	if err == nil {
		leaseCtx, cancel := context.WithTimeout(ctx, w.leaseTime) // an expired token is invalid, or reissued after a restore
		defer cancel()
		_, err = Finish.Call(leaseCtx, w.cluster, FinishArgs{Token: lease.Token})
	}
	if err != nil {
		log.Printf("failed to finish job %d: %v", lease.ID, err)
	}
}

// renewLease renews a lease until ctx is done or the lease may have expired. Lease.Until is in cluster time, so expiry is measured
// on the local clock from when the request was sent. A claim delayed by a long outage therefore loses its job, which is requeued
// later.
func (w *worker) renewLease(ctx context.Context, token uint64, sentAt time.Time) error {
	for {
		select {
		case <-time.After(w.leaseTime/3 - time.Since(sentAt)):
		case <-ctx.Done():
			return ctx.Err()
		}
		leaseCtx, cancel := context.WithDeadline(ctx, sentAt.Add(w.leaseTime))
		sentAt = time.Now()
		_, err := Renew.Call(leaseCtx, w.cluster, RenewArgs{Token: token, For: w.leaseTime})
		cancel()
		if err != nil {
			return err
		}
	}
}

// retryingClient retries commands through outages of any length.
type retryingClient struct{ *client.Client }

// Call retries until it gets a response or ctx is done. After an outage longer than the client's Timeout, the retry is a new
// command.
func (p retryingClient) Call(ctx context.Context, request statemachine.Request) ([]byte, error) {
	for {
		response, err := p.Client.Call(ctx, request)
		if !isOutage(err) || ctx.Err() != nil {
			return response, err
		}
	}
}

func isOutage(err error) bool {
	return errors.Is(err, client.ErrUnavailable) || errors.Is(err, client.ErrUnknown)
}

// timedClient records when its last command was sent, which is the earliest time at which a lease can have started.
type timedClient struct {
	*client.Client
	sentAt time.Time
}

// Call implements statemachine.Caller.
func (c *timedClient) Call(ctx context.Context, request statemachine.Request) ([]byte, error) {
	c.sentAt = time.Now()
	return c.Client.Call(ctx, request)
}
