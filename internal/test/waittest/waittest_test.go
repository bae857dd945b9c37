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
		ends                time.Duration
		wantErr             string // a substring of the expected error
	}{
		"immediate success": {},
		"slow progress":     {progressUntil: never, done: 5 * Timeout, ends: 5 * Timeout},
		"no progress":       {done: never, ends: Timeout, wantErr: "no progress"},
		"progress stops":    {progressUntil: 3 * Timeout, done: never, ends: 4 * Timeout, wantErr: "no progress"},
		"endless progress":  {progressUntil: never, done: never, ends: Max, wantErr: "despite progress"},
		"frozen machine":    {freeze: 2 * Timeout, done: 2*Timeout + 12*time.Second, ends: 2*Timeout + 12*time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				begun := time.Now()
				err := Until(func() string { return min(time.Since(begun), test.progressUntil).String() }, func() bool {
					if time.Since(begun) == 10*time.Second {
						time.Sleep(test.freeze)
					}
					return time.Since(begun) >= test.done
				})
				if (err == nil) != (test.wantErr == "") || err != nil && !strings.Contains(err.Error(), test.wantErr) {
					t.Errorf("Until = %v, want %q", err, test.wantErr)
				}
				if took := time.Since(begun); took < test.ends || took > test.ends+samplePeriod {
					t.Errorf("the wait took %v, want %v", took, test.ends)
				}
			})
		})
	}
}
