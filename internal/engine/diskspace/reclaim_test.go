package diskspace

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/connectraft/connect/internal/engine/raft/drive"
	"github.com/connectraft/connect/internal/system/async"
)

func TestSlightlyEarlyMeasurementStartsARoundOfReclaim(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var rounds atomic.Int32
		m := &Manager{node: &drive.Node{}, wakeReclaim: make(chan struct{}, 1)}
		m.options.EachGroup = func(func(*Group)) { rounds.Add(1) }
		m.last.Store(&usage{free: unlimited}) // no snapshots, which would visit the groups too
		go m.Reclaim(t.Context())

		for _, step := range []struct {
			after  time.Duration
			rounds int32
		}{{0, 1}, {measureInterval - time.Millisecond, 2}, {time.Millisecond, 2}} {
			time.Sleep(step.after) // virtual
			async.Signal(m.wakeReclaim)
			synctest.Wait()
			if got := rounds.Load(); got != step.rounds {
				t.Fatalf("%v later: %d rounds, want %d", step.after, got, step.rounds)
			}
		}
	})
}
