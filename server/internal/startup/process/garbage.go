package process

import (
	"context"
	"math"
	"os"
	"runtime/debug"
	runtimemetrics "runtime/metrics"
	"time"
)

// By default, Go lets the heap grow to twice its live size, which is wasteful for a state of several gigabytes. A node lowers
// GOGC instead, at the cost of more frequent collections. The cost of a collection is proportional to the scannable heap, so the
// allowed garbage equals that size: at least garbageMin, and at most the larger of garbageMax and a tenth of the live heap.
const (
	garbageMin   = 96 << 20
	garbageMax   = 192 << 20
	tuneInterval = time.Second
)

// LimitHeap sets the runtime's soft memory limit, unless limit is 0 or a limit is already set. It reserves a tenth for memory
// that the runtime does not count, such as the binary and mapped files.
func LimitHeap(limit int64) {
	if limit != 0 && debug.SetMemoryLimit(-1) == math.MaxInt64 {
		debug.SetMemoryLimit(limit / 10 * 9)
	}
}

// TuneGC periodically adjusts the GC target to the heap size until ctx is done. It does nothing if GOGC is set.
func TuneGC(ctx context.Context) {
	if os.Getenv("GOGC") != "" {
		return
	}
	heap := []runtimemetrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/scan/heap:bytes"}}
	current := 100
	ticker := time.NewTicker(tuneInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
		runtimemetrics.Read(heap)
		if percent := garbagePercent(heap[0].Value.Uint64(), heap[1].Value.Uint64()); percent != current {
			debug.SetGCPercent(percent)
			current = percent
		}
	}
}

// garbagePercent returns the GOGC value for the given live and scannable heap sizes.
func garbagePercent(live, scannable uint64) int {
	garbage := max(garbageMin, min(scannable, max(garbageMax, live/10)))
	return int(min(100, max(1, 100*garbage/max(1, live))))
}
