package process

import (
	"context"
	"math"
	"os"
	"runtime/debug"
	runtimemetrics "runtime/metrics"
	"time"
)

// Go's garbage collector lets a heap grow to twice its live size. That is a lot for a state of gigabytes, so a node
// allows less garbage. The collector then runs more often, and each run takes time in proportion to the memory that can
// have pointers. Where there is little of that, as in a state of large strings, garbageMin is enough. Otherwise there
// may be as much garbage as there is such memory, up to garbageMax or a tenth of the heap.
const (
	garbageMin    = 96 << 20
	garbageMax    = 192 << 20
	garbagePeriod = time.Second // between two adjustments
)

// LimitHeap has the garbage collector keep the process within a limit in bytes, unless that is 0 or the runtime has a limit
// already. A tenth is left for memory that the runtime does not count, such as the program and mapped files.
func LimitHeap(limit int64) {
	if limit != 0 && debug.SetMemoryLimit(-1) == math.MaxInt64 {
		debug.SetMemoryLimit(limit / 10 * 9)
	}
}

// BoundGarbage adapts the garbage collector to the heap until ctx ends, unless the environment sets GOGC.
func BoundGarbage(ctx context.Context) {
	if os.Getenv("GOGC") != "" {
		return
	}
	heap := []runtimemetrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/scan/heap:bytes"}}
	before := 100
	ticker := time.NewTicker(garbagePeriod)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
		runtimemetrics.Read(heap)
		if percent := garbagePercent(heap[0].Value.Uint64(), heap[1].Value.Uint64()); percent != before {
			debug.SetGCPercent(percent)
			before = percent
		}
	}
}

// garbagePercent returns how much garbage there may be, in percent of the live heap. pointers is the size of the memory
// that can have pointers.
func garbagePercent(live, pointers uint64) int {
	garbage := max(garbageMin, min(pointers, max(garbageMax, live/10)))
	return int(min(100, max(1, 100*garbage/max(1, live))))
}
