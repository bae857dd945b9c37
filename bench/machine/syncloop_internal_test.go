package machine

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/connectraft/connect/internal/system/vfs"
)

// stallingFile has fsyncs of 1 ms, except for those in stalls.
type stallingFile struct {
	vfs.File
	stalls map[int]time.Duration // by the number of the fsync
	fsyncs int
	size   int64
}

func (f *stallingFile) WriteAt(p []byte, offset int64) (int, error) {
	f.size = offset + int64(len(p))
	return len(p), nil
}

func (f *stallingFile) SyncData() error {
	f.fsyncs++
	time.Sleep(max(time.Millisecond, f.stalls[f.fsyncs]))
	return nil
}

// A stall counts for every write that it delays, unless it is in the warm-up.
func TestSyncLoopMeasuresStalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		loop := SyncLoop{WritesPerSecond: 5000, WriteBytes: 10, WarmUp: time.Second, Duration: 2 * time.Second}
		file := &stallingFile{stalls: map[int]time.Duration{1: 500 * time.Millisecond, 1000: 80 * time.Millisecond}}
		tail, err := loop.run(t.Context(), file)
		if err != nil {
			t.Fatal(err)
		}

		// The slowest hundredth of the writes arrives in the first 20 ms of the stall.
		if tail.Longest.Round(5*time.Millisecond) != 80*time.Millisecond || tail.P99.Round(5*time.Millisecond) != 60*time.Millisecond {
			t.Errorf("tail = %+v, want about 60 ms and 80 ms", tail)
		}
		if want := int64(15_001 * loop.WriteBytes); file.size != want {
			t.Errorf("the file has %d bytes, want %d", file.size, want)
		}
	})
}
