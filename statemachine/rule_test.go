package statemachine_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/engine/contract"
	"github.com/connectraft/connect/internal/state/footprint"
	"github.com/connectraft/connect/internal/state/typed"
	"github.com/connectraft/connect/statemachine"
)

// leaseBook records when each timer has fired.
type leaseBook struct {
	Deadlines statemachine.Timers[string]
	Fired     statemachine.Map[string, time.Time]
}

var (
	leaseTimer = statemachine.Timer("lease", func(s *leaseBook) *statemachine.Timers[string] { return &s.Deadlines },
		func(s *leaseBook, m statemachine.Meta, key string) { s.Fired.Set(key, m.Time) })
	grantLease = statemachine.Write("grant", func(s *leaseBook, m statemachine.Meta, ttl time.Duration) (bool, error) {
		s.Deadlines.Set("lease", m.Time.Add(ttl))
		return true, nil
	})
)

func newRuleMachine[S any](t *testing.T, declared ...statemachine.On[*S]) statemachine.Machine {
	t.Helper()
	m, err := statemachine.NewMachine(func() *S { return new(S) }, declared...)
	if err != nil {
		t.Fatal(err)
	}
	return m
}

// firingTime returns when a lease that is granted at time 0 fires, with a grace period of 10 s. The machine gets the ticks that it
// requests, except during the outages, which are start and end times in seconds. It is restored from a snapshot after every entry.
func firingTime(t *testing.T, ttl time.Duration, outages ...[2]int) time.Duration {
	start := time.Unix(1e9, 0)
	meta := statemachine.Meta{Time: start, Version: 1}
	m := newRuleMachine(t, leaseTimer, grantLease, statemachine.Grace(leaseTimer, 10*time.Second))
	request, _ := grantLease.With(ttl)
	for command := request.Command; meta.Index < 1000; command = typed.Tick() {
		meta.Index++
		var snapshot bytes.Buffer
		if _, err := m.Apply(meta, command); errors.Join(err, m.Snapshot(&snapshot), m.Restore(&snapshot)) != nil {
			t.Fatal("cannot apply a command or restore the state:", err)
		}
		if at, ok := m.(typed.StateHolder).State().(*leaseBook).Fired.Get("lease"); ok {
			return at.Sub(start)
		}
		meta.Time = m.(typed.Scheduler).NextWake()
		for _, o := range outages {
			if since := meta.Time.Sub(start).Seconds(); since > float64(o[0]) && since < float64(o[1]) {
				meta.Time = start.Add(time.Duration(o[1]) * time.Second)
			}
		}
	}
	t.Fatal("the timer did not fire")
	return 0
}

func TestGracePeriod(t *testing.T) {
	var repeated [][2]int
	for at := 0; at < 1000; at += 5 {
		repeated = append(repeated, [2]int{at, at + 3})
	}
	for name, test := range map[string]struct {
		ttl     int
		outages [][2]int
		want    int
	}{
		"no outage":                       {10, nil, 10},
		"a short lease":                   {2, nil, 2},
		"a long lease in an idle group":   {3600, nil, 3600},
		"an outage across the deadline":   {10, [][2]int{{3, 15}}, 25},
		"an outage before the deadline":   {10, [][2]int{{1, 9}}, 19},
		"an outage long before":           {100, [][2]int{{1, 80}}, 100},
		"a failover":                      {10, [][2]int{{4, 6}}, 10},
		"a second outage during grace":    {10, [][2]int{{3, 15}, {20, 50}}, 54},
		"a later lease gets a new period": {22, [][2]int{{3, 15}, {20, 50}}, 60},
		"repeated outages":                {10, repeated, 24},
	} {
		if got := firingTime(t, time.Duration(test.ttl)*time.Second, test.outages...); got != time.Duration(test.want)*time.Second {
			t.Errorf("%s: the timer fires after %v, want %d s", name, got, test.want)
		}
	}
}

// applyAtSecond applies a command in the log entry whose index is also its time.
func applyAtSecond(t *testing.T, m statemachine.Machine, second, version int, command []byte) []byte {
	t.Helper()
	response, err := m.Apply(statemachine.Meta{Index: uint64(second), Time: time.Unix(int64(second), 0), Version: version}, command)
	if err != nil {
		t.Fatal(err)
	}
	return response
}

func stateIn[S any](m statemachine.Machine) *S { return m.(typed.StateHolder).State().(*S) }

func transferSnapshot(t *testing.T, from, to statemachine.Machine) {
	t.Helper()
	var snapshot bytes.Buffer
	if err := errors.Join(from.Snapshot(&snapshot), to.Restore(&snapshot)); err != nil {
		t.Fatal(err)
	}
}

func TestGraceStartsAtActivation(t *testing.T) {
	m := newRuleMachine(t, leaseTimer, statemachine.Grace(leaseTimer, 10*time.Second).Since(2))
	stateIn[leaseBook](m).Deadlines.Set("lease", time.Unix(10, 0))
	applyAtSecond(t, m, 2, 2, contract.Upgrade(2))
	applyAtSecond(t, m, 30, 2, typed.Tick())
	if stateIn[leaseBook](m).Fired.Len() > 0 {
		t.Error("the lease has expired at the end of an outage")
	}
}

func TestGraceSurvivesANewNestedTimer(t *testing.T) {
	type timers = statemachine.Timers[string]
	type before struct {
		Jobs   struct{ Count int }
		Leases timers
	}
	type after struct {
		Jobs struct {
			Count   int
			Retries timers
		}
		Leases timers
	}
	oldLease := statemachine.Timer("lease", func(s *before) *timers { return &s.Leases }, func(*before, statemachine.Meta, string) {})
	lease := statemachine.Timer("lease", func(s *after) *timers { return &s.Leases }, func(*after, statemachine.Meta, string) {})
	retry := statemachine.Timer("retry", func(s *after) *timers { return &s.Jobs.Retries }, func(*after, statemachine.Meta, string) {})
	old := newRuleMachine(t, oldLease, statemachine.Grace(oldLease, 10*time.Second))
	upgraded := newRuleMachine(t, lease, retry, statemachine.Grace(lease, 10*time.Second))

	stateIn[before](old).Leases.Set("lease", time.Unix(10, 0))
	applyAtSecond(t, old, 1, 1, typed.Tick())
	transferSnapshot(t, old, upgraded)
	applyAtSecond(t, upgraded, 15, 1, typed.Tick())
	if stateIn[after](upgraded).Leases.Len() == 0 {
		t.Error("the lease has expired at the end of an outage")
	}
}

type roster struct {
	Names   statemachine.Table[int, string]
	Indexes statemachine.Indexes
}

func rosterNames(s *roster) *statemachine.Table[int, string] { return &s.Names }
func nameKey(name string) statemachine.Key                   { return statemachine.NewKey(name) }

func TestIndexInvalidatesOnlyAffectedWatches(t *testing.T) {
	byName := statemachine.Index("name", rosterNames, nameKey).Unique().Since(2)
	add := statemachine.Write("add", func(s *roster, _ statemachine.Meta, name string) (bool, error) {
		return true, s.Names.Put(s.Names.Len(), name)
	})
	m := newRuleMachine(t, byName, add)
	state, isStale := m.(typed.StateHolder).State().(*roster), false
	check := func(command []byte, wantErr error, wantStale bool) {
		t.Helper()
		isStale = false
		read := &footprint.Read{OnStale: func() { isStale = true }}
		defer read.Drop()
		var err error
		m.(typed.Machine).Tracker().Run(read, func() { _, _, err = byName.Get(state, nameKey("ann")) })
		if _, applyErr := m.Apply(statemachine.Meta{Index: 1, Version: 2}, command); applyErr != nil {
			t.Fatal(applyErr)
		}
		if !errors.Is(err, wantErr) || isStale != wantStale {
			t.Errorf("got the error %v and staleness %t, want %v and %t", err, isStale, wantErr, wantStale)
		}
	}
	addBob, _ := add.With("bob")
	addAnn, _ := add.With("ann")
	check(contract.Upgrade(2), statemachine.ErrIndexing, true)
	check(addBob.Command, nil, false)
	check(addAnn.Command, nil, true)
	check(addAnn.Command, nil, false) // a duplicate changes nothing
}

func TestPageRejectsCursorOutsidePrefix(t *testing.T) {
	byName := statemachine.Index("name", rosterNames, nameKey)
	s := newRuleMachine(t, byName).(typed.StateHolder).State().(*roster)
	for id, name := range []string{"ann", "ann", "bob", "bob"} {
		_ = s.Names.Put(id, name) // the index is not unique
	}
	page, _ := byName.Page(s, nameKey("ann"), statemachine.Paging{Limit: 1})
	for _, cursor := range []string{page.Next, "not base64", "AA"} {
		if _, err := byName.Page(s, nameKey("bob"), statemachine.Paging{Cursor: cursor}); !errors.Is(err, statemachine.ErrPageCursor) {
			t.Errorf("cursor %q: got %v, want ErrPageCursor", cursor, err)
		}
	}
}

func TestInvalidRules(t *testing.T) {
	read := func() *statemachine.Command[*roster, bool, bool] {
		return statemachine.Read("read", func(*roster, bool) (bool, error) { return true, nil })
	}
	elsewhere := func(*roster) *statemachine.Table[int, string] { return new(statemachine.Table[int, string]) }
	for want, declared := range map[string]statemachine.On[*roster]{
		"newest declared version is 1": read().Since(2),
		"version 2 is missing":         statemachine.Atomic[*roster]().Since(3),
		"Until must be later":          statemachine.Atomic[*roster]().Until(2).Since(2),
		"want a Timer":                 statemachine.Grace[*roster](read(), time.Second),
		"at least 1s":                  statemachine.Grace[*roster](read(), 0),
		"want 403, 404 or 412":         statemachine.HTTPStatus[*roster](statemachine.ErrDuplicate, 500),
		"want a name":                  statemachine.Index("a/b", rosterNames, nameKey),
		"the address of a field":       statemachine.Index("name", elsewhere, nameKey),
	} {
		_, err := statemachine.NewMachine(func() *roster { return new(roster) }, declared)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

// A Table that was moved to another field no longer updates the indexes of the original field, as on a restored replica.
func TestMovedTableIsDetachedFromIndexes(t *testing.T) {
	type archive struct {
		Current, Old statemachine.Table[int, string]
		Indexes      statemachine.Indexes
	}
	byName := statemachine.Index("name", func(s *archive) *statemachine.Table[int, string] { return &s.Current }, nameKey)
	rotate := statemachine.Write("rotate", func(s *archive, _ statemachine.Meta, name string) (bool, error) {
		s.Old, s.Current = s.Current, statemachine.Table[int, string]{}
		return true, s.Current.Put(1, name)
	})
	m := newRuleMachine(t, byName, rotate)
	request, _ := rotate.With("ann")
	if _, err := m.Apply(statemachine.Meta{Index: 1, Version: 1}, request.Command); err != nil {
		t.Fatal(err)
	}
	s := m.(typed.StateHolder).State().(*archive)
	s.Old.Delete(1)
	if _, found, err := byName.Get(s, nameKey("ann")); !found || err != nil {
		t.Errorf("a delete from the old table has changed the index: found %t, error %v", found, err)
	}
}

func TestTableReplacedByTimerIsIndexed(t *testing.T) {
	type state struct {
		Names   statemachine.Table[int, string]
		Resets  statemachine.Timers[string]
		Indexes statemachine.Indexes
	}
	byName := statemachine.Index("name", func(s *state) *statemachine.Table[int, string] { return &s.Names }, nameKey).Unique()
	reset := statemachine.Timer("reset", func(s *state) *statemachine.Timers[string] { return &s.Resets },
		func(s *state, _ statemachine.Meta, name string) {
			s.Names = statemachine.Table[int, string]{}
			_ = s.Names.Put(0, name) // the table is empty
		})
	add := statemachine.Write("add", func(s *state, _ statemachine.Meta, name string) (bool, error) { return true, s.Names.Put(1, name) })
	m := newRuleMachine(t, byName, reset, add)
	stateIn[state](m).Resets.Set("admin", time.Unix(1, 0))
	request, _ := add.With("admin")
	if _, err := add.DecodeResponse(applyAtSecond(t, m, 2, 1, request.Command)); !errors.Is(err, statemachine.ErrDuplicate) {
		t.Errorf("got %v, want ErrDuplicate", err)
	}
}

func TestTableJSONMatchesMap(t *testing.T) {
	const want = `{"Names":{"1":"ann"}}`
	var state struct {
		Names statemachine.Table[int, string]
	}
	if err := json.Unmarshal([]byte(want), &state); err != nil {
		t.Fatal(err)
	}
	if got, err := json.Marshal(state); string(got) != want {
		t.Errorf("got %s, %v; want %s", got, err, want)
	}
}

func TestSnapshotKeepsABuildPaused(t *testing.T) {
	byName := statemachine.Index("name", rosterNames, nameKey).Since(2)
	list := statemachine.Write("list", func(s *roster, _ statemachine.Meta, _ bool) ([]string, error) { return byName.List(s, "") })
	m, restored := newRuleMachine(t, byName, list), newRuleMachine(t, byName, list)
	for id := range 40 { // more rows than are indexed during activation
		_ = stateIn[roster](m).Names.Put(id, "ann") // the index is not unique
	}
	applyAtSecond(t, m, 1, 2, contract.Upgrade(2))
	applyAtSecond(t, m, 2, 2, typed.IndexPausingTick())
	transferSnapshot(t, m, restored)

	request, _ := list.With(true)
	if _, err := list.DecodeResponse(applyAtSecond(t, restored, 3, 2, request.Command)); !errors.Is(err, statemachine.ErrIndexing) {
		t.Errorf("during the pause: got %v, want ErrIndexing", err)
	}
	applyAtSecond(t, restored, 4, 2, typed.Tick())
	if rows, err := list.DecodeResponse(applyAtSecond(t, restored, 5, 2, request.Command)); len(rows) != 40 {
		t.Errorf("after the pause: got %d rows, %v; want 40", len(rows), err)
	}
}
