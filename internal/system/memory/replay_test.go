package memory

import (
	"log/slog"
	"math"
	"runtime/debug"
	"testing"
	"testing/synctest"
	"time"
)

func TestReplayWaitsForACollectionAboveTheRuntimeLimit(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(-1))
	synctest.Test(t, func(t *testing.T) {
		const percent = 100 << 20
		m := NewMonitor(100*percent, slog.New(slog.DiscardHandler))
		for _, step := range []struct {
			name                   string
			ofRuntime, live, total int64
			collections            uint32
		}{
			{"the runtime has no limit", math.MaxInt64 / percent, 70, 99, 0},
			{"the heap is below the limit", 90, 70, 89, 0},
			{"garbage exceeds the limit", 90, 70, 91, 1},
			{"the state nearly reaches the limit", 90, 88, 91, 1},
			{"little was allocated since", 90, 88, 92, 0},
			{"the state has outgrown the limit", 90, 92, 94, 1},
			{"no collection can reach the limit", 90, 92, 120, 0},
			{"the state has shrunk", 90, 60, 91, 1},
		} {
			debug.SetMemoryLimit(step.ofRuntime * percent)
			before := forcedCollections()
			m.measure = func() usage {
				if forcedCollections() == before {
					return usage{live: step.live * percent, total: step.total * percent}
				}
				return usage{live: step.live * percent, total: step.live * percent}
			}

			time.Sleep(samplePeriod) // in virtual time
			m.PaceReplay()
			if got := forcedCollections() - before; got != step.collections {
				t.Errorf("%s: %d collections, want %d", step.name, got, step.collections)
			}
		}
	})
}
