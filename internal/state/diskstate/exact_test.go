package diskstate_test

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/engine/contract"
	"github.com/connectraft/connect/internal/state/diskstate"
	"github.com/connectraft/connect/internal/state/typed"
	sm "github.com/connectraft/connect/statemachine"
)

var tokyoMidnight = time.Date(2027, time.March, 1, 0, 0, 0, 0, time.FixedZone("JST", 9*3600))

type sharedPlan struct {
	Price int
	Due   time.Time
}

// sharedPlans has its pointers on both sides of a table, whose size shifts their offsets in a snapshot.
type sharedPlans struct {
	Rows    sm.Map[int, *sharedPlan]
	Before  *sharedPlan
	Others  sm.Map[int, *sharedPlan]
	After   []*sharedPlan
	Archive []sm.Map[int, *sharedPlan]
}

func (s *sharedPlans) fill() {
	s.Before = &sharedPlan{Due: tokyoMidnight}
	s.After = []*sharedPlan{new(sharedPlan), s.Before}
	for i := range 5000 { // more than a restore decodes in memory
		s.Rows.Set(i, s.Before)
	}
	s.Others.Set(0, s.Before)
}

func wantSharedFieldsAndCopiedRows(t *testing.T, m scripted, when string) {
	t.Helper()
	check(t, m.write(func(s *sharedPlans) {
		s.Before.Price++
		s.Rows.At(0).Price--
		got := fmt.Sprint(s.After[0].Price, s.After[1] == s.Before, s.Rows.At(4999).Price, s.Rows.At(1).Due.Day())
		if got != "0 true 0 1" {
			t.Errorf("%s: got %s", when, got)
		}
		s.Before.Price--
		s.Rows.At(0).Price++
	}))
}

func TestFieldsStaySharedAndRowsKeepTheirZones(t *testing.T) {
	dir := t.TempDir()
	fromMachine := update(t, dir, (*sharedPlans).fill)
	m := openScripted[sharedPlans](t, dir, diskstate.Options{})
	wantSharedFieldsAndCopiedRows(t, m, "after a restart")
	fromCommit := written(t, m.Freeze())

	memory := inMemory[sharedPlans]()
	memory.(typed.StateHolder).State().(*sharedPlans).fill()
	for source, snapshot := range map[string][]byte{
		"the machine": fromMachine, "a commit": fromCommit, "memory": written(t, memory.Snapshot),
	} {
		check(t, m.Restore(bytes.NewReader(snapshot)))
		wantSharedFieldsAndCopiedRows(t, m, "after a restore from "+source)
		check(t, m.Commit(nil))
		if !bytes.Equal(written(t, m.Freeze()), fromCommit) {
			t.Errorf("the snapshot from %s has left another state on disk", source)
		}
	}

	check(t, m.write(func(s *sharedPlans) { s.Archive, s.Others = append(s.Archive, s.Others), sm.Map[int, *sharedPlan]{} }))
	wantSharedFieldsAndCopiedRows(t, m, "after a table was dropped")
	check(t, m.read(func(s *sharedPlans) {
		if day := s.Archive[0].At(0).Due.Day(); day != 1 {
			t.Errorf("a row that has left its table has the day %d, want 1", day)
		}
	}))
}

func TestPointerIntoASliceFailsTheCommit(t *testing.T) {
	type state struct {
		Plans   []sharedPlan
		Current *sharedPlan
	}
	m := openScripted[state](t, t.TempDir(), diskstate.Options{})
	check(t, m.write(func(s *state) { s.Plans = make([]sharedPlan, 1); s.Current = &s.Plans[0] }))
	wantError(t, m.Commit(nil), "state.Current has a pointer into a slice")
}

// Old entries have always read their rows in UTC, and must replay like that.
func TestRowsKeepZonesOnlyFromLevel14(t *testing.T) {
	type before struct{ Due map[int]time.Time }
	type after struct{ Due sm.Map[int, time.Time] }
	for level, want := range map[byte]int{6: 28, 14: 1} {
		dir := t.TempDir()
		old := openScripted[before](t, dir, diskstate.Options{})
		check(t, old.write(func(s *before) { s.Due = map[int]time.Time{0: tokyoMidnight} }))
		check(t, old.Commit([]sm.Record{{Key: []byte(contract.FormatRecord), Value: []byte{level}}}))
		check(t, old.Close())

		m := openScripted[after](t, dir, diskstate.Options{}) // moves the Go map into a table
		typed.SetFormat[sm.Machine](m.Machine, int(level))
		check(t, m.write(func(s *after) { s.Due.Set(1, tokyoMidnight) }))
		check(t, m.read(func(s *after) {
			if moved, set := s.Due.At(0).Day(), s.Due.At(1).Day(); moved != want || set != want {
				t.Errorf("level %d: got the days %d and %d, want %d", level, moved, set, want)
			}
		}))
	}
}
