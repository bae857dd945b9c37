// Package waittest lets tests wait for an event however slow the machine is. A wait fails when nothing moves any more.
package waittest

import (
	"fmt"
	"time"
)

const (
	// Patience is how long nothing may move before a wait fails. It also suits the timeout of one request.
	Patience = time.Minute
	// Max ends a wait during which things move but lead nowhere. It is less than the 10 minutes after which go test
	// ends a package, so that the test still shows its logs.
	Max = 8 * time.Minute

	pollPeriod = 10 * time.Millisecond // between two calls of the condition
	lookPeriod = 5 * time.Second       // between two looks at the progress, so a short wait takes no look
	// looksMin is how many looks in a row must find no progress. If the whole machine stalls, the clock
	// advances but no look is taken, so a stall alone does not fail a wait.
	looksMin = 4
)

// Until calls done until it reports true. progress describes the state of what the caller waits for, such as the terms and
// indexes of the nodes. Until returns an error if that text has not changed for [Patience], or after [Max].
func Until(progress func() string, done func() bool) error {
	begun := time.Now()
	looked, moved := begun, begun
	state, looks := "", 0
	for ; !done(); time.Sleep(pollPeriod) {
		if time.Since(looked) < lookPeriod {
			continue
		}
		if now := progress(); now != state {
			state, moved, looks = now, time.Now(), 0
		} else {
			looks++
		}
		looked = time.Now()
		switch still := looked.Sub(moved); {
		case still >= Patience && looks >= looksMin:
			return fmt.Errorf("nothing has moved for %v:\n%s", still.Round(time.Second), state)
		case looked.Sub(begun) >= Max:
			return fmt.Errorf("not after %v, although something still moves:\n%s", Max, state)
		}
	}
	return nil
}
