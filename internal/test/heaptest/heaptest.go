// Package heaptest compares the live heap with the data that a container holds. The heap belongs to the process, so a test that
// uses it must not be parallel.
package heaptest

import (
	"runtime"
	"testing"
)

// AtMost fails the test if the result of build keeps more than limit bytes alive.
func AtMost(t testing.TB, limit int, build func() any) {
	t.Helper()
	before := live()
	container := build()
	used := live() - before
	runtime.KeepAlive(container)

	t.Logf("%d bytes are live, and the limit is %d", used, limit)
	if used > limit {
		t.Fail()
	}
}

func live() int {
	runtime.GC()
	runtime.GC() // a sync.Pool keeps its items for one more collection

	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int(stats.HeapAlloc)
}
