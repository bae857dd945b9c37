// Package waittest waits for conditions in tests. A wait times out when progress stalls, so slow machines do not cause failures.
package waittest

import (
	"fmt"
	"time"
)

const (
	// Timeout is how long a wait may go without progress. It is also a suitable timeout for a single request.
	Timeout = time.Minute
	// Max bounds a wait even if there is progress. It is below the 10-minute timeout of go test, so that a failing test can
	// still print its logs.
	Max = 8 * time.Minute

	pollPeriod   = 10 * time.Millisecond // interval between calls of done
	samplePeriod = 5 * time.Second       // interval between calls of progress
	// minStalledSamples is the number of consecutive samples without progress that a timeout requires. No samples are taken
	// while the entire machine is frozen, so a freeze alone does not fail a wait.
	minStalledSamples = 4
)

// Until polls done until it returns true. progress returns a description of the relevant state, such as the nodes' terms and
// indexes. Until fails if the description does not change for [Timeout], or after [Max].
func Until(progress func() string, done func() bool) error {
	start := time.Now()
	lastSample, lastProgress := start, start
	state, stalledSamples := "", 0
	for ; !done(); time.Sleep(pollPeriod) {
		if time.Since(lastSample) < samplePeriod {
			continue
		}
		if now := progress(); now != state {
			state, lastProgress, stalledSamples = now, time.Now(), 0
		} else {
			stalledSamples++
		}
		lastSample = time.Now()
		switch stalled := lastSample.Sub(lastProgress); {
		case stalled >= Timeout && stalledSamples >= minStalledSamples:
			return fmt.Errorf("no progress for %v:\n%s", stalled.Round(time.Second), state)
		case lastSample.Sub(start) >= Max:
			return fmt.Errorf("timed out after %v despite progress:\n%s", Max, state)
		}
	}
	return nil
}
