package footprint_test

import (
	"runtime"
	"testing"

	"github.com/connectraft/connect/internal/state/footprint"
	"github.com/connectraft/connect/statemachine"
)

func TestManyAccessesNeedBoundedMemory(t *testing.T) {
	const count = 100_000
	s := new(statemachine.Map[int, int])
	s.Set(count, 0)
	read := statemachine.Read("len", func(s *statemachine.Map[int, int], _ bool) (int, error) { return s.Len(), nil })
	tracker := trackerOf(must(statemachine.NewMachine(func() *statemachine.Map[int, int] { return s }, read)))
	isStale := false
	tracker.Run(&footprint.Read{OnStale: func() { isStale = true }}, func() {
		var before, after runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&before)
		for i := range count {
			s.At(i)
		}
		runtime.GC()
		runtime.ReadMemStats(&after)
		if grown := int64(after.HeapAlloc - before.HeapAlloc); grown > 1<<20 {
			t.Errorf("heap grew by %d MiB, want at most 1", grown>>20)
		}
	})
	if s.Set(count, 1); isStale {
		t.Error("a key beyond all accesses has invalidated the read")
	}
	if s.Set(count-1, 1); !isStale {
		t.Error("the last access was not recorded")
	}
}
