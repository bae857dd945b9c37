package boltfile

import (
	"math"
	"math/bits"
	"os"
	"runtime"
	"sync/atomic"
)

// mapped is the number of states that this process has mapped. The address space is 128 TiB, and there may be 16,384 groups. So
// the first 1,024 states get mapBytesMost each, and later ones less and less, down to 1 GiB.
var mapped atomic.Int64

const (
	mapBytesMost   int64 = 16 << 30
	mapBytesShared int64 = 16 << 40
	// Under a limit of address space, state n gets at most 1/(limitShares*n) of it. For 16,384 states that adds up to a third, so
	// the heap keeps most.
	limitShares = 32
)

// mapBytes is how much of the file is mapped at first. To grow the mapping, bbolt waits for running reads, and commands
// would wait too. The mapping uses address space, not memory. Only Windows grows the file to that size.
func mapBytes(path string) int {
	if runtime.GOOS == "windows" || math.MaxInt == math.MaxInt32 {
		return 0
	}
	n := mapped.Load() + 1
	size := min(mapBytesMost, mapBytesShared/n)
	if info, err := os.Stat(path); err == nil {
		size = max(size, 8*info.Size())
	}
	if limit := addressLimit(); limit < math.MaxInt64 {
		share := limit / limitShares / uint64(n)
		size = min(size, int64(1)<<bits.Len64(share)>>1) // rounded down to a power of two, because bbolt rounds up to one
	}
	return int(size)
}
