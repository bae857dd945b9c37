// Package disktest scales the timeouts of tests to the speed of the disk they run on, or keeps their files in memory.
package disktest

import (
	"errors"
	"os"
	"sync"
	"time"
)

// syncsPerElection is how many syncs must fit into an election timeout of ten ticks. An election takes
// two syncs in sequence: the candidate syncs its term and vote before it asks for votes, and each voter
// syncs before it answers. Raft's timer does not wait for them. If it fires first, the candidate
// campaigns again in a new term, and no leader is ever elected.
const syncsPerElection = 5

// Tick returns the tick for a cluster whose election timeout is ten ticks. That is least, or more if the
// disk of the temporary directory is too slow to elect a leader in time. The disk is measured once for
// each process.
func Tick(least time.Duration) time.Duration {
	return max(least, syncsPerElection*syncTime()/10)
}

// Limit returns the time limit for an operation that is promised within some time and does the given
// number of syncs in sequence. The promise excludes the time of the syncs.
func Limit(promised time.Duration, syncs int) time.Duration {
	return promised + time.Duration(syncs)*syncTime()
}

// syncTime is the longest of several syncs. They run concurrently, like those of the nodes of a cluster.
var syncTime = sync.OnceValue(func() time.Duration {
	times := make([]time.Duration, 3)
	var files sync.WaitGroup
	for i := range times {
		files.Go(func() { times[i] = slowestSync() })
	}
	files.Wait()
	return max(times[0], times[1], times[2])
})

// slowestSync returns the longest of a few syncs of a growing file. It returns 0 if the file cannot be
// written; the test itself will then report the problem with the directory.
func slowestSync() (slowest time.Duration) {
	f, err := os.CreateTemp("", "disktest")
	if err != nil {
		return 0
	}
	defer os.Remove(f.Name())
	defer f.Close()
	for range 3 {
		begun := time.Now()
		_, err := f.Write(make([]byte, 4096))
		if err = errors.Join(err, f.Sync()); err != nil {
			return 0
		}
		slowest = max(slowest, time.Since(begun))
	}
	return slowest
}
