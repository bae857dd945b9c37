package statemachine_test

import (
	"bytes"
	"errors"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/state/typed"
	"github.com/connectraft/connect/statemachine"
)

// The golden snapshots hold these states.
type (
	goldenTimers struct {
		Leases statemachine.Timers[string]
		Events statemachine.Feed[string]
	}
	goldenTable struct {
		Names   statemachine.Table[int, string]
		Indexes statemachine.Indexes
	}
)

var (
	goldenTimer = statemachine.Timer("lease", func(s *goldenTimers) *statemachine.Timers[string] { return &s.Leases },
		func(*goldenTimers, statemachine.Meta, string) {})
	goldenComplete = statemachine.Index("complete", goldenNames, nameKey)
	goldenBuilding = statemachine.Index("building", goldenNames, nameKey).Unique().Since(2)
	goldenRemoved  = statemachine.Index("removed", goldenNames, nameKey).Until(2)
)

func goldenNames(s *goldenTable) *statemachine.Table[int, string] { return &s.Names }

// release06 reads a golden file written by commit 8c8170e7. Never regenerate these files.
func release06(t *testing.T, name string) []byte {
	t.Helper()
	content, err := os.ReadFile("testdata/release-0.6/" + name)
	if err != nil {
		t.Fatal(err)
	}
	return content
}

// restoreRelease06 restores a golden snapshot, and checks that the machine writes the same bytes, which release 0.6 can read.
func restoreRelease06(t *testing.T, m statemachine.Machine, name string, format byte) {
	t.Helper()
	snapshot := release06(t, name)
	var again bytes.Buffer
	if err := errors.Join(m.Restore(bytes.NewReader(snapshot)), m.Snapshot(&again)); err != nil {
		t.Fatal(err)
	}
	if snapshot[0] != format || !bytes.Equal(again.Bytes(), snapshot) {
		t.Errorf("got the snapshot %q, want %q in format %d", again.Bytes(), snapshot, format)
	}
}

// A grace period from a 0.6 snapshot is honored. The lease was due at second 10, during an outage that ended at second 15.
func TestRelease06GracePeriod(t *testing.T) {
	m := newRuleMachine(t, goldenTimer, statemachine.Grace(goldenTimer, 10*time.Second))
	restoreRelease06(t, m, "grace.snapshot", 3)
	for second := 16; second <= 25; second++ {
		applyAtSecond(t, m, second, 1, typed.Tick())
		if hasFired := stateIn[goldenTimers](m).Leases.Len() == 0; hasFired != (second == 25) {
			t.Fatalf("second %d: fired is %t, want the timer to fire at second 25", second, hasFired)
		}
	}
}

// A 0.6 cleanup tick purges feeds, but fires no timers. The snapshot has events of the topic "deleted", and a lease due at second 10.
func TestRelease06FeedPurge(t *testing.T) {
	m := newRuleMachine(t, goldenTimer)
	restoreRelease06(t, m, "purge.snapshot", 1)
	s := stateIn[goldenTimers](m)
	if _, ok := s.Events.Get("deleted", 1); ok {
		t.Error("an event of the deleted topic is visible")
	}
	applyAtSecond(t, m, 20, 1, release06(t, "cleanup.tick"))
	var snapshot bytes.Buffer
	if err := m.Snapshot(&snapshot); err != nil || bytes.Contains(snapshot.Bytes(), []byte("deleted")) {
		t.Errorf("snapshot after cleanup = %q, %v; want no deleted topic", snapshot.Bytes(), err)
	}
	if event, _ := s.Events.Get("kept", 1); event != "event" || s.Leases.Len() != 1 {
		t.Errorf("got the event %q and %d leases, want both unchanged", event, s.Leases.Len())
	}
}

// The indexes, index builds and page cursors of release 0.6 remain usable.
// Rows 1 to 39 are named n01 to n39, and row 0 is a duplicate of row 1. Builds were paused after the activation of version 2.
// The cursor follows the first five rows.
func TestRelease06Indexes(t *testing.T) {
	m := newRuleMachine(t, goldenComplete, goldenBuilding, goldenRemoved)
	restoreRelease06(t, m, "indexes.snapshot", 4)
	s := stateIn[goldenTable](m)
	page, err := goldenComplete.Page(s, "", statemachine.Paging{Cursor: string(release06(t, "page.cursor")), Limit: 2})
	if want := []string{"n05", "n06"}; !slices.Equal(page.Rows, want) {
		t.Errorf("got the page %q, %v; want %q", page.Rows, err, want)
	}

	indexes := m.(interface {
		IndexBuilds() []typed.IndexBuild
		VerifyIndexes() error
	})
	wantBuilds := func(want ...typed.IndexBuild) {
		t.Helper()
		if got := indexes.IndexBuilds(); !slices.Equal(got, want) {
			t.Errorf("got the builds %+v, want %+v", got, want)
		}
	}
	paused := typed.IndexBuild{Name: "building", IsRunning: true, Duplicates: 1}
	wantBuilds(paused, typed.IndexBuild{Name: "removed", IsRunning: true, IsRemoving: true})
	applyAtSecond(t, m, 3, 2, release06(t, "pause.tick"))
	wantBuilds(paused)
	s.Names.Delete(0)
	applyAtSecond(t, m, 4, 2, typed.Tick())
	wantBuilds()
	if rows, err := goldenBuilding.List(s, ""); len(rows) != 39 {
		t.Errorf("the new index has %d rows, error %v; want 39", len(rows), err)
	}
	if err := indexes.VerifyIndexes(); err != nil {
		t.Error(err)
	}
}
