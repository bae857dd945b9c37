package queue

import (
	"context"
	"log"
	"time"

	"github.com/connectraft/connect/statemachine"
)

// Work calls do for one job at a time, until ctx is done. do must return when its context ends.
func Work(ctx context.Context, c statemachine.Caller, do func(context.Context, Job) error) error {
	for {
		held, job, release, err := Lease.Hold(ctx, c, Claim, ClaimArgs{})
		if err != nil {
			return err
		}
		if err = do(held, job); err == nil {
			_, err = Finish.Call(ctx, c, statemachine.LeaseArgs[uint64]{Key: job.Key, Token: job.Token})
		}
		if err != nil {
			log.Printf("job %d failed: %v", job.Key, err)
			time.Sleep(time.Second) // delays the next attempt
		}
		_ = release() // requeues the job, unless it is finished
	}
}
