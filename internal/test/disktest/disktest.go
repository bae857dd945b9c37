// Package disktest gives tests the times that suit the disk they run on.
package disktest

import (
	"errors"
	"os"
	"sync"
	"time"
)

// syncsPerElection is how many syncs fit into an election timeout of ten ticks. An election takes two of them, one after the
// other: the candidate's term and vote are durable before it asks for votes, and the votes before they are given. Raft's timer
// does not wait for that. If it runs out first the candidate stands again, in a new term, and no leader is ever elected.
const syncsPerElection = 5

// Tick returns the tick of a cluster whose election timeout is ten ticks: least, or more where the disk of the temporary
// directory is so slow that a leader could not be elected in time. The disk is measured once for each process.
func Tick(least time.Duration) time.Duration {
	return max(least, syncsPerElection*syncTime()/10)
}

// Limit returns how long something may take that is promised within some time, and does so many syncs one after the other: the
// promise is not about how long these take.
func Limit(promised time.Duration, syncs int) time.Duration {
	return promised + time.Duration(syncs)*syncTime()
}

// syncTime is the longest of several syncs. They run beside each other, as those of the nodes of a cluster do.
var syncTime = sync.OnceValue(func() time.Duration {
	times := make([]time.Duration, 3)
	var files sync.WaitGroup
	for i := range times {
		files.Go(func() { times[i] = slowestSync() })
	}
	files.Wait()
	return max(times[0], times[1], times[2])
})

// slowestSync returns the longest of a few syncs of a file that grows, and 0 if there can be no such file: then the test itself
// has something to say about the directory.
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
