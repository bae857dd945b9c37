package statemachine_test

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"testing"

	"github.com/connectraft/connect/internal/test/heaptest"
	"github.com/connectraft/connect/internal/typed"
	"github.com/connectraft/connect/internal/typed/footprint"
	"github.com/connectraft/connect/statemachine"
)

// scripted is a machine whose writes are closures.
type scripted[S any] struct {
	statemachine.Machine
	write func(f func(*S))
}

func newScripted[S any](t *testing.T, format int, isOnDisk bool, declared ...statemachine.On[*S]) scripted[S] {
	var next func(*S)
	run := statemachine.Write("run", func(s *S, _ statemachine.Meta, _ int) (bool, error) {
		next(s)
		return true, nil
	})
	m := newRuleMachine(t, append(declared, run)...)
	typed.SetFormat(m, format)
	if isOnDisk {
		m = openOnDisk(t, m)
	}
	return scripted[S]{m, func(f func(*S)) {
		next = f
		applyAtSecond(t, m, 1, 1, must[statemachine.Request](t)(run.With(0)).Command)
	}}
}

type (
	lounge struct {
		Guests statemachine.Map[int, bool]
	}
	vault struct {
		Blobs       statemachine.Map[int, []byte]
		Flags       statemachine.Map[int, bool]
		ByID, ByAge statemachine.Map[int, *int]
		Labels      statemachine.Map[int, map[int]int]
		Lounges     statemachine.Map[int, lounge]
	}
)

func fillVault(s *vault) {
	shared, blob := new(int), []byte("abc")
	s.Blobs.Set(1, blob)
	s.Blobs.Set(2, []byte("def"))
	s.Blobs.Set(3, blob[1:])
	s.Blobs.Set(4, make([]byte, 1<<20))
	s.ByID.Set(1, shared)
	s.ByAge.Set(1, shared)
	s.Labels.Set(1, map[int]int{})

	var l lounge
	l.Guests.Set(0, true)
	s.Lounges.Set(1, l)
}

func TestWatchesOfElementsWithReferences(t *testing.T) {
	blob := func(key int) func(*vault) { return func(s *vault) { s.Blobs.Get(key) } }
	for name, test := range map[string]struct {
		read, write func(*vault)
		isStale     bool
	}{
		"another Map":  {func(s *vault) { s.Flags.Get(1) }, func(s *vault) { s.Blobs.At(1)[0]++ }, false},
		"another key":  {blob(1), func(s *vault) { s.Blobs.Set(2, append(s.Blobs.At(2), 0)) }, false},
		"only read":    {blob(1), blob(1), false},
		"absent key":   {blob(9), func(s *vault) { s.Blobs.At(1)[0]++ }, false},
		"set":          {blob(1), func(s *vault) { s.Blobs.Set(1, nil) }, true},
		"in place":     {blob(1), func(s *vault) { s.Blobs.At(1)[0]++ }, true},
		"shared bytes": {blob(3), func(s *vault) { s.Blobs.At(1)[2]++ }, true},
		"large":        {blob(4), func(s *vault) { s.Blobs.At(4)[1<<19]++ }, true},
		"after large":  {blob(1), func(s *vault) { s.Blobs.Get(4); s.Blobs.At(1)[0]++ }, true},
		"DeleteFunc": {blob(1), func(s *vault) {
			s.Blobs.DeleteFunc(func(_ int, b []byte) bool { b[0]++; return false })
		}, true},
		"shared pointer": {func(s *vault) { _ = maps.Collect(s.ByAge.Scan()) }, func(s *vault) { *s.ByID.At(1)++ }, true},
		"Go map":         {func(s *vault) { s.Labels.Get(1) }, func(s *vault) { s.Labels.At(1)[1]++ }, true},
		"nested Map": {func(s *vault) { s.Lounges.Get(1) }, func(s *vault) {
			l := s.Lounges.At(1)
			l.Guests.Set(1, true)
		}, true},
	} {
		m, isStale := newScripted[vault](t, typed.NewestFormat, false), false
		m.write(fillVault)
		transferSnapshot(t, m.Machine, m.Machine)
		m.write(fillVault)

		read := &footprint.Read{OnStale: func() { isStale = true }}
		m.Machine.(typed.Machine).Tracker().Run(read, func() { test.read(stateIn[vault](m.Machine)) })
		if m.write(test.write); isStale != test.isStale {
			t.Errorf("%s: the read is stale: %t, want %t", name, isStale, test.isStale)
		}
	}
}

func TestMapChangedThroughACopy(t *testing.T) {
	m := newScripted[vault](t, typed.NewestFormat, false)
	m.write(fillVault)
	change := func(s *vault, guest int, isPresent bool) {
		if l := s.Lounges.At(1); isPresent {
			l.Guests.Set(guest, true)
		} else {
			l.Guests.Delete(guest)
		}
	}
	wantGuests := func(want int) {
		t.Helper()
		for range 2 {
			l := stateIn[vault](m.Machine).Lounges.At(1)
			if found := len(maps.Collect(l.Guests.All())); found != want || l.Guests.Len() != want {
				t.Fatalf("Len is %d, and a loop yields %d, want %d", l.Guests.Len(), found, want)
			}
			transferSnapshot(t, m.Machine, m.Machine)
		}
	}

	const guests = 5000 // three levels of nodes
	m.write(func(s *vault) {
		for guest := range guests {
			change(s, guest, true)
		}
	})
	wantGuests(guests)

	// The loop runs on one copy, and deletes through others.
	m.write(func(s *vault) {
		l := s.Lounges.At(1)
		for guest := range l.Guests.From(1) {
			change(s, guest, false)
		}
	})
	wantGuests(1)

	// An emptied Map is independent of its copies, as it would be after a restart.
	m.write(func(s *vault) {
		change(s, 0, false)
		change(s, 1, true)
	})
	wantGuests(0)
}

func TestCopyOfAMapKeepsItsLengthBelowLevel14(t *testing.T) {
	m := newScripted[vault](t, 13, false)
	m.write(fillVault)
	var lengths []int
	join := func(s *vault) {
		l := s.Lounges.At(1)
		l.Guests.Set(len(lengths)+1, true)
		l = s.Lounges.At(1)
		lengths = append(lengths, l.Guests.Len())
	}

	m.write(join)
	typed.SetFormat(m.Machine, 14)
	m.write(join)
	if err := m.Snapshot(io.Discard); err != nil || !slices.Equal(lengths, []int{1, 3}) {
		t.Errorf("the lengths are %v, want 1 and 3; snapshot: %v", lengths, err)
	}
}

type (
	subscriber struct {
		Email  string
		Tags   []string
		Visits map[string]int
	}
	mailingList struct {
		Rows    statemachine.Table[int, *subscriber]
		Indexes statemachine.Indexes
	}
)

func TestRefusedPutRestoresItsRow(t *testing.T) {
	byEmail := statemachine.Index("email", func(s *mailingList) *statemachine.Table[int, *subscriber] { return &s.Rows },
		func(r *subscriber) statemachine.Key { return statemachine.NewKey(r.Email) }).Unique()
	newRow := func(email, tag string) *subscriber { return &subscriber{email, []string{tag}, map[string]int{"x": 0}} }
	collide := func(s *mailingList, row *subscriber) error {
		row.Email, row.Tags[0], row.Visits["x"] = "a", "changed", 1
		row.Tags = nil
		return s.Rows.Put(2, row)
	}

	for name, test := range map[string]struct {
		format int
		write  func(*mailingList) error
		want   *subscriber
	}{
		"Get": {14, func(s *mailingList) error { return collide(s, s.Rows.At(2)) }, newRow("b", "")},
		"index": {14, func(s *mailingList) error {
			row, _, _ := byEmail.Get(s, statemachine.NewKey("b"))
			return collide(s, row)
		}, newRow("b", "")},
		"loop": {14, func(s *mailingList) error { return collide(s, maps.Collect(s.Rows.All())[2]) }, newRow("b", "")},
		"between many accesses": {14, func(s *mailingList) error {
			access := func(key, times int) {
				for range times {
					s.Rows.At(key)
				}
			}
			access(1, 9_000)
			s.Rows.At(2).Email = "c"
			access(1, 9_000)
			row := s.Rows.At(2)
			access(1, 9_000)
			return collide(s, row)
		}, newRow("b", "")},
		"after a Put": {14, func(s *mailingList) error {
			row := s.Rows.At(2)
			row.Email = "c"
			return errors.Join(s.Rows.Put(2, row), collide(s, row))
		}, newRow("c", "")},
		"new row": {14, func(s *mailingList) error {
			row := newRow("c", "new")
			return errors.Join(s.Rows.Put(2, row), collide(s, row))
		}, newRow("c", "new")},
		"twice": {14, func(s *mailingList) error {
			row := s.Rows.At(2)
			return errors.Join(collide(s, row), collide(s, row))
		}, newRow("b", "")},
		"another row is refused": {14, func(s *mailingList) error {
			s.Rows.At(2).Tags[0] = "kept"
			return s.Rows.Put(2, newRow("a", ""))
		}, newRow("b", "kept")},
		"old log": {13, func(s *mailingList) error { return collide(s, s.Rows.At(2)) },
			&subscriber{"a", nil, map[string]int{"x": 1}}},
	} {
		for _, isOnDisk := range []bool{false, true} {
			m := newScripted(t, test.format, isOnDisk, byEmail)
			m.write(func(s *mailingList) { _, _ = s.Rows.Put(1, newRow("a", "")), s.Rows.Put(2, newRow("b", "old")) })
			m.write(func(s *mailingList) { s.Rows.At(2).Tags[0] = "" }) // the copy of an earlier write must not return

			var err error
			var got *subscriber
			m.write(func(s *mailingList) { err = test.write(s) })
			m.write(func(s *mailingList) { got = s.Rows.At(2) })
			if !errors.Is(err, statemachine.ErrDuplicate) || fmt.Sprint(got) != fmt.Sprint(test.want) {
				t.Errorf("%s, on disk: %t: the row is %+v, want %+v; error: %v", name, isOnDisk, got, test.want, err)
			}
		}
	}
}

// The copies for a refused Put must not grow with the table, or a loop could exhaust every replica.
func TestLoopOverUniqueRowsRetainsFewCopies(t *testing.T) {
	const rows, bytesPerCopy = 100_000, 300
	byEmail := statemachine.Index("email",
		func(s *mailingList) *statemachine.Table[int, *subscriber] { return &s.Rows },
		func(r *subscriber) statemachine.Key { return statemachine.NewKey(r.Email) }).Unique()
	m := newScripted(t, 14, false, byEmail)
	m.write(func(s *mailingList) {
		for id := range rows {
			_ = s.Rows.Put(id, &subscriber{Email: fmt.Sprint(id)}) // the addresses differ
		}
	})

	m.write(func(s *mailingList) {
		heaptest.AtMost(t, 20_000*bytesPerCopy, func() any {
			for range s.Rows.All() {
			}
			return s
		})
	})
}
