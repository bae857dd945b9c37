package backend

import (
	"context"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/connectraft/connect/internal/state/value"
	"github.com/connectraft/connect/server/internal/commands"
	"github.com/connectraft/connect/server/internal/request/socket"
)

const (
	smallDecodingBytes = 16 << 20
	largeDecodingBytes = 48 << 20
)

// decodingBudget bounds the memory for decoding arguments, which can be many times the size of a request. Decoding never blocks
// on I/O, so requests queue instead of failing.
type decodingBudget struct {
	largestItem int // the maximum value.Type.LargestItem over all argument types
	// Small requests have their own share, so that they never queue behind large ones.
	small, large *semaphore.Weighted
	used         atomic.Int64
}

func (d *decodingBudget) init(table commands.Table) {
	d.small, d.large = semaphore.NewWeighted(smallDecodingBytes), semaphore.NewWeighted(largeDecodingBytes)
	for _, spec := range table {
		if spec.Declaration != nil {
			d.largestItem = max(d.largestItem, spec.Declaration.ClientArgs().LargestItem())
		}
	}
}

// ReserveDecoding waits until there is memory to decode a request of the given size. The caller must not block before it calls
// release. A request that exceeds the whole budget for large requests runs alone.
func (b *Backend) ReserveDecoding(size int) (release func()) {
	release, _ = b.decoding.acquire(context.Background(), size, 0) // fails only after a timeout
	return release
}

// TryReserveDecoding is like ReserveDecoding, but returns socket.ErrNoMemory if ctx is done or the request times out first.
func (b *Backend) TryReserveDecoding(ctx context.Context, size int) (release func(), err error) {
	return b.decoding.acquire(ctx, size, b.Config.Limits.RequestTimeout)
}

// acquire reserves the memory for a request. A timeout of 0 means none.
func (d *decodingBudget) acquire(ctx context.Context, size int, timeout time.Duration) (release func(), err error) {
	estimate := value.DecodingBytes(size, d.largestItem)
	if estimate <= socket.LargeBytes {
		return func() {}, nil
	}
	share, weight := d.small, min(estimate, largeDecodingBytes)
	if estimate > smallDecodingBytes/4 {
		share = d.large
	}
	if timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, timeout)
		defer cancel()
	}
	if share.Acquire(ctx, weight) != nil {
		return nil, socket.ErrNoMemory
	}
	d.used.Add(estimate)
	return func() {
		d.used.Add(-estimate)
		share.Release(weight)
	}, nil
}
