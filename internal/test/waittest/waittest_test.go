package waittest

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestUntil(t *testing.T) {
	const never = time.Hour
	for name, test := range map[string]struct {
		moves, done time.Duration // until when there is progress, and when the event comes
		freeze      time.Duration // the machine stands still for so long, after ten seconds
		ends        time.Duration
		says        string // in the error
	}{
		"at once":                  {},
		"slow, but it moves":       {moves: never, done: 5 * Timeout, ends: 5 * Timeout},
		"nothing moves":            {done: never, ends: Timeout, says: "nothing has moved"},
		"it stops moving":          {moves: 3 * Timeout, done: never, ends: 4 * Timeout, says: "nothing has moved"},
		"it moves for ever":        {moves: never, done: never, ends: Max, says: "still moves"},
		"the machine stands still": {freeze: 2 * Timeout, done: 2*Timeout + 12*time.Second, ends: 2*Timeout + 12*time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				begun := time.Now()
				err := Until(func() string { return min(time.Since(begun), test.moves).String() }, func() bool {
					if time.Since(begun) == 10*time.Second {
						time.Sleep(test.freeze)
					}
					return time.Since(begun) >= test.done
				})
				if (err == nil) != (test.says == "") || err != nil && !strings.Contains(err.Error(), test.says) {
					t.Errorf("got the error %v, want %q", err, test.says)
				}
				if took := time.Since(begun); took < test.ends || took > test.ends+samplePeriod {
					t.Errorf("the wait took %v, want %v", took, test.ends)
				}
			})
		})
	}
}
