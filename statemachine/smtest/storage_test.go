package smtest_test

import (
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/statemachine"
	"github.com/connectraft/connect/statemachine/smtest"
)

// Check reports elements that share a pointer, because they would behave differently with disk storage.
// The pointer is shared only after the first command, so a snapshot at a random position is unlikely to reveal it.
func TestCheckFindsAliasingThatBreaksOnDisk(t *testing.T) {
	fulltest.Only(t)
	type state struct{ Counts statemachine.Map[int, *int] }
	count := statemachine.Write("count", func(s *state, _ statemachine.Meta, _ bool) (int, error) {
		if s.Counts.Len() == 0 {
			s.Counts.Set(0, new(int))
			s.Counts.Set(1, s.Counts.At(0))
			return 0, nil
		}
		*s.Counts.At(0)++
		s.Counts.Set(1, new(*s.Counts.At(1)))
		return *s.Counts.At(1), nil
	})
	check := func(advice string) *recorder {
		t.Setenv("CONNECT_ADVICE", advice)
		r := &recorder{TB: t}
		smtest.Check(r, func() *state { return new(state) }, func(*rand.Rand) (statemachine.Request, error) { return count.With(true) })
		return r
	}
	smtest.OneProcess(t)
	wantFailure(t, check("fail"), `storage = "disk"`, "aliasing")
	if r := check(""); len(r.failures) > 0 || strings.Count(r.log, "warning: disk storage") != 1 {
		t.Errorf("got the failures %q and the log %q, want only one warning", r.failures, r.log)
	}
}

func TestCheckWarnsOfAChangeAfterDeleteFunc(t *testing.T) {
	fulltest.Only(t)
	type state struct{ Counts statemachine.Map[int, *int] }
	t.Setenv("CONNECT_ADVICE", "")
	smtest.OneProcess(t)
	for _, isSetAgain := range []bool{false, true} {
		count := statemachine.Write("count", func(s *state, _ statemachine.Meta, _ bool) (bool, error) {
			kept := new(int)
			s.Counts.DeleteFunc(func(_ int, n *int) bool {
				kept = n
				return false
			})
			if *kept++; isSetAgain || s.Counts.Len() == 0 {
				s.Counts.Set(0, kept)
			}
			return true, nil
		})
		r := &recorder{TB: t}
		smtest.Check(r, func() *state { return new(state) }, func(*rand.Rand) (statemachine.Request, error) { return count.With(true) })
		isWarned := strings.Contains(r.log, "Counts: an element was modified after the callback of DeleteFunc")
		if len(r.failures) > 0 || isWarned == isSetAgain || strings.Contains(r.log, "aliasing") {
			t.Errorf("set again: %t: got the failures %q and the log %q", isSetAgain, r.failures, r.log)
		}
	}
}
