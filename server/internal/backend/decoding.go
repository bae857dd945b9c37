package backend

import (
	"context"
	"sync/atomic"

	"golang.org/x/sync/semaphore"

	"github.com/connectraft/connect/internal/value"
	"github.com/connectraft/connect/server/internal/commands"
	"github.com/connectraft/connect/server/internal/socket"
)

const (
	smallDecodingBytes = 16 << 20
	largeDecodingBytes = 48 << 20
)

// decodingBudget bounds the memory for decoding arguments, which can be many times the size of a request. Decoding needs only
// the CPU, so requests wait for their turn instead of failing.
type decodingBudget struct {
	largestItem int // of the arguments of all commands; see value.Type.LargestItem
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
	d := &b.decoding
	estimate := value.DecodingBytes(size, d.largestItem)
	if estimate <= socket.LargeBytes {
		return func() {}
	}
	if estimate <= smallDecodingBytes/4 {
		return d.acquire(d.small, estimate, estimate)
	}
	return d.acquire(d.large, min(estimate, largeDecodingBytes), estimate)
}

func (d *decodingBudget) acquire(share *semaphore.Weighted, weight, estimate int64) (release func()) {
	_ = share.Acquire(context.Background(), weight) // fails only if the context ends
	d.used.Add(estimate)
	return func() {
		d.used.Add(-estimate)
		share.Release(weight)
	}
}
