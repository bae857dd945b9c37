package statemachine_test

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/engine/contract"
	"github.com/connectraft/connect/internal/state/footprint"
	"github.com/connectraft/connect/internal/state/typed"
	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/internal/test/heaptest"
	"github.com/connectraft/connect/statemachine"
)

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

var subscriberByEmail = statemachine.Index("email",
	func(s *mailingList) *statemachine.Table[int, *subscriber] { return &s.Rows },
	func(r *subscriber) statemachine.Key {
		_ = r.Tags[0] // a key function may rely on a valid row
		return statemachine.NewKey(r.Email)
	}).Unique()

func newSubscriber(email, tag string) *subscriber {
	return &subscriber{email, []string{tag}, map[string]int{"x": 0}}
}

// fillMailingList stores the rows that String formats as "1:a 2:b 3:c".
func fillMailingList(s *mailingList) {
	for i, email := range []string{"a", "b", "c"} {
		_ = s.Rows.Put(i+1, newSubscriber(email, "")) // the addresses differ
	}
}

func (s *mailingList) String() string {
	var text []byte
	for key, row := range s.Rows.Scan() {
		text = fmt.Appendf(text, " %d:%s", key, row.Email)
		if !slices.Equal(row.Tags, []string{""}) || row.Visits["x"] != 0 {
			text = fmt.Append(text, row.Tags, row.Visits["x"])
		}
	}
	return string(text[1:])
}

// collide changes every part of a row in place, and stores it as row 2 with the address of row 1.
func (s *mailingList) collide(row *subscriber) error {
	row.Email, row.Tags[0], row.Visits["x"] = "a", "changed", 1
	row.Tags = []string{"new"}
	return s.Rows.Put(2, row)
}

func (s *mailingList) accessFirst(times int) {
	for range times {
		s.Rows.At(1)
	}
}

func TestRefusedPutRestoresOutdatedRows(t *testing.T) {
	fulltest.Only(t)
	const unchanged = "1:a 2:b 3:c"
	for name, test := range map[string]struct {
		write func(*mailingList) error
		want  string
	}{
		"Get": {func(s *mailingList) error { return s.collide(s.Rows.At(2)) }, unchanged},
		"index": {func(s *mailingList) error {
			row, _, _ := subscriberByEmail.Get(s, statemachine.NewKey("b"))
			return s.collide(row)
		}, unchanged},
		"loop": {func(s *mailingList) error { return s.collide(maps.Collect(s.Rows.All())[2]) }, unchanged},
		"twice": {func(s *mailingList) error {
			return errors.Join(s.collide(s.Rows.At(2)), s.collide(s.Rows.At(2)))
		}, unchanged},
		"under another key": {func(s *mailingList) error { return s.collide(s.Rows.At(3)) }, unchanged},
		"swap": {func(s *mailingList) error {
			b, c := s.Rows.At(2), s.Rows.At(3)
			b.Email, c.Email = c.Email, b.Email
			return s.Rows.Put(2, b)
		}, unchanged},
		"invalid row": {func(s *mailingList) error {
			s.Rows.At(3).Tags = nil
			return s.collide(s.Rows.At(2))
		}, unchanged},
		"many accesses before": {func(s *mailingList) error {
			s.accessFirst(9_000)
			s.Rows.At(2).Email = "x"
			s.accessFirst(9_000)
			return s.collide(s.Rows.At(2))
		}, unchanged},
		"many accesses after": {func(s *mailingList) error {
			defer s.accessFirst(25_000)
			return s.collide(s.Rows.At(2))
		}, unchanged},
		"retry": {func(s *mailingList) error {
			row := s.Rows.At(2)
			err := s.collide(row)
			row.Email = "x"
			return errors.Join(err, s.Rows.Put(2, row))
		}, "1:a 2:x[new] 1 3:c"},
		"late revert by the write": {func(s *mailingList) error {
			row := s.Rows.At(2)
			err := s.collide(row)
			s.accessFirst(11_000)
			row.Email = "b"
			return err
		}, "1:a 2:b[new] 1 3:c"},
		"after a Put": {func(s *mailingList) error {
			row := s.Rows.At(2)
			row.Email = "x"
			return errors.Join(s.Rows.Put(2, row), s.collide(row))
		}, "1:a 2:x 3:c"},
		"new row": {func(s *mailingList) error {
			row := newSubscriber("x", "")
			return errors.Join(s.Rows.Put(2, row), s.collide(row))
		}, "1:a 2:x 3:c"},
		"moved row": {func(s *mailingList) error {
			row := s.Rows.At(2)
			err := s.collide(row)
			row.Email = "x"
			s.Rows.Delete(2)
			return errors.Join(err, s.Rows.Put(4, row))
		}, "1:a 3:c 4:x[new] 1"},
		"another row is refused": {func(s *mailingList) error {
			s.Rows.At(2).Tags[0] = "kept"
			return s.Rows.Put(2, newSubscriber("a", ""))
		}, "1:a 2:b[kept] 0 3:c"},
	} {
		modes := []string{"memory", "disk", "snapshot", "atomic", "atomic on disk"}
		for i, mode := range slices.Concat(modes, modes) {
			level := 14 + i/len(modes)
			declared := []statemachine.On[*mailingList]{subscriberByEmail}
			if mode == "atomic" || mode == "atomic on disk" {
				declared = append(declared, statemachine.Atomic[*mailingList]())
			}
			m := newScripted(t, level, mode == "disk" || mode == "atomic on disk", declared...)
			m.write(fillMailingList)
			m.write(func(s *mailingList) { s.Rows.At(2).Tags[0] = "old" })
			m.write(func(s *mailingList) { s.Rows.At(2).Tags[0] = "" }) // this write's copy must not return

			var err error
			var got string
			if write := func(s *mailingList) { err = test.write(s) }; mode == "snapshot" {
				writeDuringSnapshot(t, m, write)
			} else {
				m.write(write)
			}
			m.write(func(s *mailingList) { got = s.String() })
			if !errors.Is(err, statemachine.ErrDuplicate) || got != test.want {
				t.Errorf("%s, %s, level %d: the rows are %q, want %q; error: %v", name, mode, level, got, test.want, err)
			}
		}
	}
}

// atEachLevel runs a test at the levels that restore rows.
func atEachLevel(t *testing.T, test func(t *testing.T, level int)) {
	for level := contract.CollectionsFormat; level <= contract.NewestFormat; level++ {
		t.Run(fmt.Sprint(level), func(t *testing.T) { test(t, level) })
	}
}

func writeDuringSnapshot(t *testing.T, m scripted[mailingList], write func(*mailingList)) {
	t.Helper()
	var want, got bytes.Buffer
	err, finish := m.Snapshot(&want), m.Machine.(statemachine.Freezer).Freeze()
	m.write(write)
	if err := errors.Join(err, finish(&got)); err != nil || !bytes.Equal(got.Bytes(), want.Bytes()) {
		t.Errorf("the write has changed a running snapshot; error: %v", err)
	}
}

func TestRefusedPutRestoresNothingBelowLevel14(t *testing.T) {
	m := newScripted(t, 13, false, subscriberByEmail)
	m.write(fillMailingList)
	m.write(func(s *mailingList) { _ = s.collide(s.Rows.At(2)) })
	if got, want := stateIn[mailingList](m.Machine).String(), "1:a 2:a[new] 1 3:c"; got != want {
		t.Errorf("the rows are %q, want %q", got, want)
	}
}

// The copy that Put has made must not overwrite the result of a rollback.
func TestRollbackAfterRefusedPut(t *testing.T) { atEachLevel(t, testRollbackAfterRefusedPut) }

func testRollbackAfterRefusedPut(t *testing.T, level int) {
	fail := statemachine.Write("fail", func(s *mailingList, _ statemachine.Meta, _ int) (bool, error) {
		row := *s.Rows.At(2)
		row.Email, row.Tags[0] = "x", "changed"
		return false, errors.Join(s.Rows.Put(2, &row), s.collide(&row))
	})
	m := newScripted(t, level, false, subscriberByEmail, fail, statemachine.Atomic[*mailingList]())
	m.write(fillMailingList)
	applyAtSecond(t, m.Machine, 2, 1, must[statemachine.Request](t)(fail.With(0)).Command)
	if got, want := stateIn[mailingList](m.Machine).String(), "1:a 2:b 3:c"; got != want {
		t.Errorf("the rows are %q, want %q", got, want)
	}
}

// Capacities differ between replicas, and decide whether Insert overwrites the old array.
func TestRestoredRowIsIndependentOfCapacity(t *testing.T) {
	atEachLevel(t, testRestoredRowIsIndependentOfCapacity)
}

func testRestoredRowIsIndependentOfCapacity(t *testing.T, level int) {
	for _, length := range []int{1024, 1025} {
		for _, capacity := range []int{length, 2 * length} {
			m, isStale := newScripted(t, level, false, subscriberByEmail), false
			m.write(fillMailingList)
			m.write(func(s *mailingList) { s.Rows.At(2).Tags = make([]string, length, capacity) })
			state, read := stateIn[mailingList](m.Machine), &footprint.Read{OnStale: func() { isStale = true }}
			m.Machine.(typed.Machine).Tracker().Run(read, func() { state.Rows.At(2) })

			m.write(func(s *mailingList) {
				row := s.Rows.At(2)
				row.Email, row.Tags = "a", slices.Insert(row.Tags, 0, "first")
				_ = s.Rows.Put(2, row)
			})
			want, keepsChange := make([]string, length), length > 1024
			if keepsChange {
				want = slices.Insert(want, 0, "first")
			}
			if row := state.Rows.At(2); row.Email != "b" || !slices.Equal(row.Tags, want) || keepsChange && !isStale {
				t.Errorf("length %d, capacity %d: got address %q and %d tags from %q; the watch is stale: %t",
					length, capacity, row.Email, len(row.Tags), row.Tags[0], isStale)
			}
		}
	}
}

// The nodes of a Map are not copied, so its earlier length and root must not return.
func TestRestoredRowKeepsItsMaps(t *testing.T) { atEachLevel(t, testRestoredRowKeepsItsMaps) }

func testRestoredRowKeepsItsMaps(t *testing.T, level int) {
	type (
		club struct {
			Name   string
			Lounge lounge
			Annex  *lounge
		}
		clubs struct {
			Rows    statemachine.Table[int, *club]
			Indexes statemachine.Indexes
		}
	)
	m := newScripted(t, level, false, statemachine.Index("name",
		func(s *clubs) *statemachine.Table[int, *club] { return &s.Rows },
		func(c *club) statemachine.Key { return statemachine.NewKey(c.Name) }).Unique())
	m.write(func(s *clubs) {
		_, _ = s.Rows.Put(1, &club{Name: "a"}), s.Rows.Put(2, &club{Name: "b", Annex: new(lounge)})
	})

	m.write(func(s *clubs) {
		c := s.Rows.At(2)
		c.Name = "a"
		c.Lounge.Guests.Set(1, true)
		c.Annex.Guests.Set(1, true)
		_ = s.Rows.Put(2, c)
	})
	if c := stateIn[clubs](m.Machine).Rows.At(2); c.Name != "b" || c.Lounge.Guests.Len() != 1 || c.Annex.Guests.Len() != 1 {
		t.Errorf("got %q with %d and %d guests, want b with 1 and 1", c.Name, c.Lounge.Guests.Len(), c.Annex.Guests.Len())
	}
}

// The copies for a refused Put must not grow with the table, or a loop could exhaust every replica.
func TestLoopOverUniqueRowsRetainsFewCopies(t *testing.T) {
	atEachLevel(t, testLoopOverUniqueRowsRetainsFewCopies)
}

func testLoopOverUniqueRowsRetainsFewCopies(t *testing.T, level int) {
	const rows, bytesPerCopy = 100_000, 1000
	m := newScripted(t, level, false, subscriberByEmail)
	m.write(fillMailingList)
	m.write(func(s *mailingList) {
		for id := 4; id < rows; id++ {
			_ = s.Rows.Put(id, &subscriber{Email: fmt.Sprint(id), Tags: []string{""}}) // the addresses differ
		}
	})

	m.write(func(s *mailingList) {
		_ = s.collide(s.Rows.At(2))
		heaptest.AtMost(t, 10_000*bytesPerCopy, func() any {
			for range s.Rows.All() {
			}
			return s
		})
	})
	if email := stateIn[mailingList](m.Machine).Rows.At(2).Email; email != "b" {
		t.Errorf("the refused row has the address %q, want b", email)
	}
}

// BenchmarkUniqueRows measures the copies for a refused Put, which level 13 does not make.
func BenchmarkUniqueRows(b *testing.B) {
	type (
		file struct {
			Name string
			Data []byte
		}
		folder struct {
			Files   statemachine.Table[int, *file]
			Indexes statemachine.Indexes
		}
	)
	const rows = 100
	byName := statemachine.Index("name", func(s *folder) *statemachine.Table[int, *file] { return &s.Files },
		func(f *file) statemachine.Key { return statemachine.NewKey(f.Name) }).Unique()
	run := statemachine.Write("run", func(s *folder, _ statemachine.Meta, op string) (bool, error) {
		if op == "GetPut" {
			return true, s.Files.Put(0, s.Files.At(0))
		}
		for range s.Files.All() {
		}
		return true, nil
	})

	for _, op := range []string{"GetPut", "All"} {
		for _, size := range []int{100, 100_000} {
			for _, level := range []int{13, 14, 15} {
				b.Run(fmt.Sprintf("%s/bytes=%d/level=%d", op, size, level), func(b *testing.B) {
					m, err := statemachine.NewMachine(func() *folder {
						s := new(folder)
						for i := range rows {
							_ = s.Files.Put(i, &file{fmt.Sprint(i), make([]byte, size)}) // the names differ
						}
						return s
					}, byName, run)
					if err != nil {
						b.Fatal(err)
					}
					typed.SetFormat(m, level)
					request, _ := run.With(op)

					b.ReportAllocs()
					for b.Loop() {
						if _, err := m.Apply(statemachine.Meta{Index: 1, Time: time.Unix(1, 0), Version: 1}, request.Command); err != nil {
							b.Fatal(err)
						}
					}
				})
			}
		}
	}
}
