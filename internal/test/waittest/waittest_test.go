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
		progressUntil, done time.Duration // when progress stops, and when the condition becomes true
		freeze              time.Duration // how long the machine freezes after ten seconds
		wantElapsed         time.Duration
		wantErr             string // a substring of the expected error
	}{
		"immediate success": {},
		"slow progress":     {progressUntil: never, done: 5 * Timeout, wantElapsed: 5 * Timeout},
		"no progress":       {done: never, wantElapsed: Timeout, wantErr: "no progress"},
		"progress stops":    {progressUntil: 3 * Timeout, done: never, wantElapsed: 4 * Timeout, wantErr: "no progress"},
		"endless progress":  {progressUntil: never, done: never, wantElapsed: Max, wantErr: "despite progress"},
		"frozen machine":    {freeze: 2 * Timeout, done: 2*Timeout + 12*time.Second, wantElapsed: 2*Timeout + 12*time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				start := time.Now()
				err := Until(func() string { return min(time.Since(start), test.progressUntil).String() }, func() bool {
					if time.Since(start) == 10*time.Second {
						time.Sleep(test.freeze)
					}
					return time.Since(start) >= test.done
				})
				if (err == nil) != (test.wantErr == "") || err != nil && !strings.Contains(err.Error(), test.wantErr) {
					t.Errorf("Until = %v, want %q", err, test.wantErr)
				}
				if took := time.Since(start); took < test.wantElapsed || took > test.wantElapsed+samplePeriod {
					t.Errorf("the wait took %v, want %v", took, test.wantElapsed)
				}
			})
		})
	}
}
