package lock

import (
	"context"

	"github.com/connectraft/connect/statemachine"
)

// Lead calls work whenever this process is the leader. work must return when its context ends.
func Lead(ctx context.Context, c statemachine.Caller, self string, work func(ctx context.Context, token uint64)) error {
	for {
		held, grant, release, err := Lease.Hold(ctx, c, Acquire, AcquireArgs{Name: "leader", Owner: self})
		if err != nil {
			return err
		}
		work(held, grant.Token)
		_ = release() // the lease expires otherwise
	}
}
