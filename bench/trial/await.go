package trial

import (
	"context"
	"fmt"
	"time"

	"github.com/connectraft/connect/bench/machine"
	"github.com/connectraft/connect/internal/test/harness"
)

// Await polls ready until it returns nil. After one minute it gives up and returns the last error.
func Await(ctx context.Context, message string, ready func(ctx context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	if err := harness.Poll(ctx, time.Minute, func() error { return ready(ctx) }); err != nil {
		return fmt.Errorf("%s: %w", message, err)
	}
	return nil
}

// Settle waits until the processes of a new system have finished their background writes, such as the preallocation of log files.
// They would otherwise slow down the first row.
func Settle(ctx context.Context, processes []int) error {
	return settle(ctx, func() int64 { return machine.Written(processes) })
}

// settle implements Settle. written returns the number of bytes written so far.
func settle(ctx context.Context, written func() int64) error {
	const (
		window    = 300 * time.Millisecond
		idleBytes = 256 << 10 // An idle system may still write some metadata in a window.
	)
	return Await(ctx, "the idle system keeps writing", func(context.Context) error {
		before := written()
		time.Sleep(window)
		if bytes := written() - before; bytes >= idleBytes {
			return fmt.Errorf("%d bytes in %v", bytes, window)
		}
		return nil
	})
}
