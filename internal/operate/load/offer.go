package load

import (
	"context"
	"errors"
	"runtime"
	"time"
)

// ErrNoRoom is the failure of a request that a system has refused because it has no room for it.
var ErrNoRoom = &Failure{Kind: "refused", Err: errors.New("the system is overloaded")}

// Offer is [Run] for more requests than a system can take. The Conn's Send must submit a request directly to the
// system, and its Receive must return [ErrNoRoom] for a refused request. Refusals are no failures, and the next request
// does not wait for them.
//
// Requests are sent in batches of Plan.Depth when the last one of the batch is due. Their latency counts from Send: the
// system cannot delay a request before that, and a load generator that is too slow shows as Result.Missed.
func Offer(ctx context.Context, plan Plan, dial Dial, tell func(Second)) *Result {
	o := &offering{run: newRun(plan, dial), turns: make(chan struct{}, runtime.NumCPU())}
	for range cap(o.turns) {
		o.turns <- struct{}{}
	}
	return o.carryOut(ctx, o.use, tell)
}

// offering is the run of Offer.
type offering struct {
	*run
	// turns has a token for each client that may send. The other clients wait for answers or for a token: if each had a
	// timer for its next request, they would use more CPU than the system under test.
	turns chan struct{}
}

// offered is a request that was sent. began and ended are the times of its Send, measured from the start of the run.
type offered struct {
	began, ended time.Duration
	isRead       bool
}

// use sends batches over a connection until it breaks or sending ends.
func (o *offering) use(requests, sending context.Context, conn Conn) error {
	random, batch := newRandom(), make([]offered, o.plan.Depth)
	for {
		select {
		case <-o.turns:
		case <-sending.Done():
			return nil
		}
		isDue := o.schedule.awaitBatch(sending, len(batch))
		for i := 0; isDue && i < len(batch); i++ {
			request := o.plan.request(random, o.values)
			began := time.Since(o.schedule.began)
			if err := conn.Send(requests, request); err != nil {
				o.turns <- struct{}{}
				return o.lost(requests, i+1, err)
			}
			batch[i] = offered{began, time.Since(o.schedule.began), request.IsRead}
		}
		o.turns <- struct{}{}
		if !isDue {
			return nil
		}
		if err := o.receive(requests, conn, batch); err != nil {
			return err
		}
	}
}

// receive waits for the outcomes of a batch.
func (o *offering) receive(requests context.Context, conn Conn, batch []offered) error {
	for i, request := range batch {
		err := conn.Receive(requests)
		if err == ErrNoRoom { //nolint:errorlint // it is in the path of every request
			o.refusals.add(request.ended - request.began)
		} else if failure, ok := err.(*Failure); ok { //nolint:errorlint // the same
			o.failures.add(failure.Kind, failure.Err)
		} else if err != nil {
			return o.lost(requests, len(batch)-i, err)
		} else {
			o.answered(inflight{o.schedule.began.Add(request.began), request.isRead})
		}
	}
	return nil
}
