// Package disktest scales the timeouts of tests to the speed of the disk they run on, or keeps their files in memory.
package disktest

import (
	"errors"
	"os"
	"sync"
	"time"
)

// syncsPerElection is the number of fsyncs that must fit into an election timeout of ten ticks. An election takes two sequential
// fsyncs: the candidate persists its term and vote before requesting votes, and each voter persists its vote before responding.
// If the election timer fires first, the candidate campaigns again in a new term, and no leader is ever elected.
const syncsPerElection = 5

// Tick returns the tick interval for a cluster whose election timeout is ten ticks. It exceeds minimum only if the temporary
// directory's disk is too slow to elect a leader in time. The disk is measured once per process.
func Tick(minimum time.Duration) time.Duration {
	return max(minimum, syncsPerElection*syncTime()/10)
}

// Limit returns base plus the time that the given number of sequential fsyncs takes.
func Limit(base time.Duration, syncs int) time.Duration {
	return base + time.Duration(syncs)*syncTime()
}

// syncTime returns the worst fsync latency of three concurrent writers, which stand in for the nodes of a cluster.
var syncTime = sync.OnceValue(func() time.Duration {
	times := make([]time.Duration, 3)
	var files sync.WaitGroup
	for i := range times {
		files.Go(func() { times[i] = slowestSync() })
	}
	files.Wait()
	return max(times[0], times[1], times[2])
})

// slowestSync returns the worst latency of a few fsyncs of a growing file. It returns 0 if the file cannot be
// written; the test itself will then report the problem with the directory.
func slowestSync() (slowest time.Duration) {
	f, err := os.CreateTemp("", "disktest")
	if err != nil {
		return 0
	}
	defer os.Remove(f.Name())
	defer f.Close()
	for range 3 {
		start := time.Now()
		_, err := f.Write(make([]byte, 4096))
		if err = errors.Join(err, f.Sync()); err != nil {
			return 0
		}
		slowest = max(slowest, time.Since(start))
	}
	return slowest
}
