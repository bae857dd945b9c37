package load

import (
	"context"
	"errors"
	"runtime"
	"time"
)

// ErrOverloaded indicates that the system under test rejected a request because it is overloaded.
var ErrOverloaded = &Failure{Kind: "refused", Err: errors.New("the system is overloaded")}

// Offer is like [Run], but for rates above the system's capacity. Conn.Send must submit a request directly to the system, and
// Conn.Receive must return [ErrOverloaded] for a rejected request. Rejections do not count as failures and cause no backoff.
//
// Requests are sent in batches of Plan.Depth when the last one of the batch is due. Latency is measured from Send, because the
// system cannot delay a request before that. If the generator is too slow, Result.Missed reports it.
func Offer(ctx context.Context, plan Plan, dial Dial, onSecond func(Second)) *Result {
	o := &overloadRun{run: newRun(plan, dial), sendTokens: make(chan struct{}, runtime.NumCPU())}
	for range cap(o.sendTokens) {
		o.sendTokens <- struct{}{}
	}
	return o.execute(ctx, o.drive, onSecond)
}

type overloadRun struct {
	*run
	// sendTokens limits how many clients send at a time. The others wait for responses or for a token: with a timer each, they
	// would use more CPU than the system under test.
	sendTokens chan struct{}
}

// sentRequest records when a Send call started and returned, relative to the start of the run.
type sentRequest struct {
	start, end time.Duration
	isRead     bool
}

// drive sends batches until the connection fails or sending is canceled.
func (o *overloadRun) drive(requests, sending context.Context, conn Conn) error {
	random, batch := newRandom(), make([]sentRequest, o.plan.Depth)
	for {
		select {
		case <-o.sendTokens:
		case <-sending.Done():
			return nil
		}
		isDue := o.schedule.awaitBatch(sending, len(batch))
		for i := 0; isDue && i < len(batch); i++ {
			request := o.plan.request(random, o.values)
			start := time.Since(o.schedule.start)
			if err := conn.Send(requests, request); err != nil {
				o.sendTokens <- struct{}{}
				return o.recordLost(requests, i+1, err)
			}
			batch[i] = sentRequest{start, time.Since(o.schedule.start), request.IsRead}
		}
		o.sendTokens <- struct{}{}
		if !isDue {
			return nil
		}
		if err := o.receive(requests, conn, batch); err != nil {
			return err
		}
	}
}

func (o *overloadRun) receive(requests context.Context, conn Conn, batch []sentRequest) error {
	for i, request := range batch {
		err := conn.Receive(requests)
		if err == ErrOverloaded { //nolint:errorlint // hot path
			o.rejections.add(request.end - request.start)
		} else if failure, ok := err.(*Failure); ok { //nolint:errorlint // hot path
			o.failures.add(failure.Kind, failure.Err)
		} else if err != nil {
			return o.recordLost(requests, len(batch)-i, err)
		} else {
			o.recordSuccess(inflight{o.schedule.start.Add(request.start), request.isRead})
		}
	}
	return nil
}
