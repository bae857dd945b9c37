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

// Work calls do for one job after the other, and waits while none is ready. It outlasts outages, and returns only when ctx ends or the
// cluster refuses the worker.
//
// Work renews the lease while do runs, and cancels the context of do when the lease may have ended. If do returns nil, Work finishes the
// job. Otherwise the job is offered again when its lease ends. Choose a leaseTime that outlasts an election, such as 10 seconds.
func Work(ctx context.Context, c *client.Client, leaseTime time.Duration, do func(context.Context, Lease) error) error {
	w := &worker{cluster: patient{c}, leaseTime: leaseTime, do: do}
	for _, err := range Offers.Watch(ctx, c, struct{}{}) {
		if errors.Is(err, statemachine.ErrUnconfirmed) || errors.Is(err, statemachine.ErrHistoryReset) {
			continue // an answer comes when the cluster is back
		}
		for err == nil {
			err = w.takeJob(ctx)
		}
		if !errors.Is(err, ErrEmpty) {
			return err
		}
	}
	return ctx.Err()
}

type worker struct {
	cluster   patient
	leaseTime time.Duration
	do        func(context.Context, Lease) error
}

// takeJob claims a job and does it. It returns only the error of the claim.
func (w *worker) takeJob(ctx context.Context) error {
	asked := time.Now()
	lease, err := Claim.Call(ctx, w.cluster, ClaimArgs{For: w.leaseTime})
	if err != nil {
		return err
	}
	working, stop := context.WithCancelCause(ctx)
	var renewing sync.WaitGroup
	renewing.Go(func() { stop(w.keepLease(working, lease.Token, asked)) })
	err = w.do(working, lease)
	stop(nil)
	renewing.Wait()
	if err == nil {
		leased, cancel := context.WithTimeout(ctx, w.leaseTime) // later the token is worthless, or after a restore another worker's
		defer cancel()
		_, err = Finish.Call(leased, w.cluster, FinishArgs{Token: lease.Token})
	}
	if err != nil {
		log.Printf("failed to finish job %d: %v", lease.ID, err)
	}
	return nil
}

// keepLease renews a lease until ctx ends or the lease may have ended. It counts from when it asked for the lease, by its own clock:
// Lease.Until is in the time of the cluster. So a claim that has waited out a long outage loses its job, which is offered again later.
func (w *worker) keepLease(ctx context.Context, token uint64, asked time.Time) error {
	for {
		select {
		case <-time.After(w.leaseTime/3 - time.Since(asked)):
		case <-ctx.Done():
			return ctx.Err()
		}
		leased, cancel := context.WithDeadline(ctx, asked.Add(w.leaseTime))
		asked = time.Now()
		_, err := Renew.Call(leased, w.cluster, RenewArgs{Token: token, For: w.leaseTime})
		cancel()
		if err != nil {
			return err
		}
	}
}

// patient sends commands through outages of any length.
type patient struct{ client *client.Client }

// Call tries until it has an answer or ctx ends. After an outage longer than the client's Timeout it sends the command anew. If that
// claims a second job, the first one is offered again when its lease ends.
func (p patient) Call(ctx context.Context, request statemachine.Request) ([]byte, error) {
	for {
		answer, err := p.client.Call(ctx, request)
		isOutage := errors.Is(err, client.ErrUnavailable) || errors.Is(err, client.ErrUnknown)
		if !isOutage || ctx.Err() != nil {
			return answer, err
		}
	}
}
