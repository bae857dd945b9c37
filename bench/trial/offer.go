package trial

import (
	"context"
	"errors"
	"math/rand/v2"
	"runtime"
	"time"

	"github.com/connectraft/connect/internal/operate/load"
)

// ErrOverloaded indicates that the system under test rejected a request because it is overloaded.
var ErrOverloaded = &load.Failure{Kind: "refused", Err: errors.New("the system is overloaded")}

// offer is like [load.Run], but for rates above the system's capacity. Conn.Send must submit a
// request directly to the system, and Conn.Receive must return [ErrOverloaded] for a rejected
// request. Rejections do not count as failures and cause no backoff.
//
// Requests are sent in batches of Plan.Depth when the last one of the batch is due. Latency is
// measured from Send, because the system cannot delay a request before that. If the generator is
// too slow, Result.Missed reports it.
func offer(ctx context.Context, plan load.Plan, dial load.Dial) *load.Result {
	o := &overloadRun{Generator: load.NewGenerator(plan, dial), depth: plan.Depth, epoch: time.Now(),
		sendTokens: make(chan struct{}, runtime.NumCPU())}
	for range cap(o.sendTokens) {
		o.sendTokens <- struct{}{}
	}
	return o.Execute(ctx, o.drive, func(load.Second) {})
}

type overloadRun struct {
	*load.Generator
	depth int
	epoch time.Time // time.Since reads only the monotonic clock, so it is cheaper than time.Now
	// sendTokens limits how many clients send at a time. The others wait for responses or for a
	// token: with a timer each, they would use more CPU than the system under test.
	sendTokens chan struct{}
}

// sentRequest records when a Send call started and returned, relative to the epoch.
type sentRequest struct {
	start, end time.Duration
	isRead     bool
}

// drive sends batches until the connection fails or sending is canceled.
func (o *overloadRun) drive(requests, sending context.Context, conn load.Conn) error {
	random, batch := rand.New(rand.NewPCG(rand.Uint64(), rand.Uint64())), make([]sentRequest, o.depth)
	for {
		select {
		case <-o.sendTokens:
		case <-sending.Done():
			return nil
		}
		isDue := o.awaitBatch(sending)
		for i := 0; isDue && i < len(batch); i++ {
			request := o.Request(random)
			start := time.Since(o.epoch)
			if err := conn.Send(requests, request); err != nil {
				o.sendTokens <- struct{}{}
				return o.RecordLost(requests, i+1, err)
			}
			batch[i] = sentRequest{start, time.Since(o.epoch), request.IsRead}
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

// awaitBatch claims a batch and waits until it is due. It returns false if ctx is canceled first.
func (o *overloadRun) awaitBatch(ctx context.Context) bool {
	if early := time.Until(o.Claim(o.depth)); early > 0 {
		select {
		case <-time.After(early):
		case <-ctx.Done():
		}
	}
	return ctx.Err() == nil
}

func (o *overloadRun) receive(requests context.Context, conn load.Conn, batch []sentRequest) error {
	for i, request := range batch {
		err := conn.Receive(requests)
		if err == ErrOverloaded { //nolint:errorlint // hot path
			o.RecordRejection(request.end - request.start)
		} else if failure, ok := err.(*load.Failure); ok { //nolint:errorlint // hot path
			o.RecordFailure(failure)
		} else if err != nil {
			return o.RecordLost(requests, len(batch)-i, err)
		} else {
			o.RecordSuccess(o.epoch.Add(request.start), request.isRead)
		}
	}
	return nil
}
