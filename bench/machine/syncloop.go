package machine

import (
	"context"
	"crypto/rand"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/connectraft/connect/internal/system/vfs"
)

// SyncLoop is the least that a log must do for writes that arrive at a fixed rate: it appends all waiting writes to a preallocated
// file, fsyncs it, and repeats. Its pauses are those of the host.
type SyncLoop struct {
	WritesPerSecond  float64
	WriteBytes       int
	WarmUp, Duration time.Duration
}

// Tail describes the slowest writes. Their latency runs from their arrival, so a pause counts for every write that it delays.
type Tail struct{ P99, Longest time.Duration }

// Run runs the loop on a new file in directory. The file stays, because deleting it can stall the disk.
func (l SyncLoop) Run(ctx context.Context, directory string) (_ Tail, err error) {
	file, err := vfs.OS{}.OpenFile(filepath.Join(directory, "syncloop"), os.O_CREATE|os.O_EXCL|os.O_RDWR)
	if err != nil {
		return Tail{}, err
	}
	defer func() { err = errors.Join(err, file.Close()) }()

	size := int64(l.writesIn(l.WarmUp+l.Duration)) * int64(l.WriteBytes)
	if err := errors.Join(file.Preallocate(size), file.Sync()); err != nil {
		return Tail{}, err
	}
	return l.run(ctx, file)
}

// writesIn returns how many writes arrive in the first d. The first one arrives at once.
func (l SyncLoop) writesIn(d time.Duration) int { return 1 + int(d.Seconds()*l.WritesPerSecond) }

func (l SyncLoop) run(ctx context.Context, file vfs.File) (Tail, error) {
	value := make([]byte, l.WriteBytes)
	_, _ = rand.Read(value) // Some devices optimize writes of zeros.
	total, start := l.writesIn(l.WarmUp+l.Duration), time.Now()
	arrival := func(write int) time.Time {
		return start.Add(time.Duration(float64(write) * float64(time.Second) / l.WritesPerSecond))
	}

	latencies := make([]time.Duration, 0, total)
	for len(latencies) < total {
		first := len(latencies)
		time.Sleep(time.Until(arrival(first)))
		end := min(max(first+1, l.writesIn(time.Since(start))), total)

		_, err := file.WriteAt(slices.Repeat(value, end-first), int64(first)*int64(l.WriteBytes))
		if err := errors.Join(err, file.SyncData(), ctx.Err()); err != nil {
			return Tail{}, err
		}
		for write := first; write < end; write++ {
			latencies = append(latencies, time.Since(arrival(write)))
		}
	}

	measured := latencies[l.writesIn(l.WarmUp)-1:]
	slices.Sort(measured)
	return Tail{P99: measured[len(measured)*99/100], Longest: measured[len(measured)-1]}, nil
}
