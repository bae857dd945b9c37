package statemachine_test

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/connectraft/connect/internal/engine/contract"
	"github.com/connectraft/connect/internal/state/typed"
	"github.com/connectraft/connect/internal/test/heaptest"
	"github.com/connectraft/connect/statemachine"
)

type (
	crew struct {
		Name    string
		Paid    int
		Members map[int]bool
	}
	biography struct {
		Text    string
		Entries []int
	}
	sailor struct {
		Email, Name string
		Crew        *crew
		Mate        *sailor
		Biography   *biography
	}
	harbor struct {
		Sailors  statemachine.Table[string, *sailor]
		Crews    statemachine.Map[string, *crew]
		Listed   statemachine.Table[string, *crew]
		Sessions statemachine.Map[int, *sailor]
		Default  *crew
		Indexes  statemachine.Indexes
	}
)

var (
	sailorByEmail = statemachine.Index("email",
		func(s *harbor) *statemachine.Table[string, *sailor] { return &s.Sailors },
		func(r *sailor) statemachine.Key { return statemachine.NewKey(r.Crew.Name, r.Email) }).Unique()
	crewByName = statemachine.Index("name",
		func(s *harbor) *statemachine.Table[string, *crew] { return &s.Listed },
		func(c *crew) statemachine.Key { return statemachine.NewKey(c.Name) }).Unique()
)

// fillHarbor puts ann, bob and eve into the crew red, and joe, with ann's address, into blue.
func fillHarbor(s *harbor) {
	red, blue := &crew{Name: "red"}, &crew{Name: "blue"}
	for _, name := range []string{"ann", "bob", "eve"} {
		_ = s.Sailors.Put(name, &sailor{name, name, red, nil, new(biography)}) // the keys differ
	}
	_ = s.Sailors.Put("joe", &sailor{"ann", "joe", blue, nil, new(biography)})

	bob := s.Sailors.At("bob")
	s.Sailors.At("eve").Mate = bob
	s.Sessions.Set(1, bob)
	s.Crews.Set("red", red)
	_ = s.Listed.Put("red", red)
}

// change changes all of a sailor's own memory in place, and charges the crew if Put accepts that.
func (s *harbor) change(key string, r *sailor, email string) error {
	r.Email, r.Name, r.Biography.Text = email, r.Name+"+", r.Biography.Text+"+"
	if err := s.Sailors.Put(key, r); err != nil {
		return err
	}
	r.Crew.Paid += 100
	return nil
}

func (s *harbor) refuseBob() error { return s.change("bob", s.Sailors.At("bob"), "ann") }

func TestRefusedPutKeepsAcceptedChanges(t *testing.T) {
	for name, test := range map[string]struct {
		write func(*harbor) error
		want  string // bob's address, name and biography, and the name and payments of his crew
	}{
		"nothing is accepted": {func(s *harbor) error {
			s.Sailors.At("bob").Crew.Paid = 7
			return s.refuseBob()
		}, "bob bob  red 0"},
		"other rows": {func(s *harbor) error {
			return errors.Join(s.refuseBob(), s.change("ann", s.Sailors.At("ann"), "x"), s.change("ann", s.Sailors.At("ann"), "y"))
		}, "bob bob  red 200"},
		"the same row": {func(s *harbor) error {
			bob := s.Sailors.At("bob")
			return errors.Join(s.change("bob", bob, "x"), s.change("bob", bob, "y"), s.change("bob", bob, "ann"))
		}, "y bob++ +++ red 200"},
		"another Map": {func(s *harbor) error {
			defer func() { s.Crews.At("red").Paid += 100 }()
			return s.refuseBob()
		}, "bob bob  red 100"},
		"another Map, earlier": {func(s *harbor) error {
			red := s.Crews.At("red")
			defer func() { red.Paid += 100 }()
			return s.refuseBob()
		}, "bob bob  red 100"},
		"DeleteFunc of another Map": {func(s *harbor) error {
			defer s.Crews.DeleteFunc(func(_ string, c *crew) bool { c.Paid += 100; return true })
			return s.refuseBob()
		}, "bob bob + red 100"},
		"another Map, after many accesses": {func(s *harbor) error {
			err := s.refuseBob()
			s.Crews.Set("other", new(crew))
			for range 10_000 {
				s.Crews.At("other")
			}
			s.Crews.At("red").Paid += 100
			return err
		}, "bob bob + red 100"},
		"another unique table": {func(s *harbor) error {
			defer func() { s.Listed.At("red").Paid += 100 }()
			return s.refuseBob()
		}, "bob bob  red 100"},
		"a field": {func(s *harbor) error {
			s.Default = s.Sailors.At("bob").Crew
			defer func() { s.Default.Paid += 100 }()
			return s.refuseBob()
		}, "bob bob  red 100"},
		"the row through another row": {func(s *harbor) error {
			defer func() { s.Sailors.At("eve").Mate.Name = "mate" }()
			return s.refuseBob()
		}, "bob mate + red 0"},
		"the key is in shared memory": {func(s *harbor) error {
			ann := s.Sailors.At("ann")
			s.Crews.At("red").Paid += 100
			ann.Crew.Name = "blue"
			return s.Sailors.Put("ann", ann)
		}, "bob bob  red 100"},
		"an unrelated conflict": {func(s *harbor) error {
			joe := s.Sailors.At("joe")
			other := &sailor{Email: "zoe", Crew: joe.Crew}
			_ = s.Sailors.Put("zoe", other)
			joe.Crew.Name = "red"
			s.Sailors.At("eve") // shares bob
			return errors.Join(s.Sailors.Put("zoe", other), s.Sailors.Put("joe", joe), s.refuseBob())
		}, "bob bob+ + red 0"},
		"after many deletes": {func(s *harbor) error {
			for id := range 10_000 {
				s.Sailors.Delete(fmt.Sprint(id))
			}
			s.Sailors.At("bob")
			return s.refuseBob()
		}, "bob bob  red 0"},
		"another Put has accepted that key": {func(s *harbor) error {
			ann, bob := s.Sailors.At("ann"), s.Sailors.At("bob")
			ann.Crew.Name = "blue"
			return errors.Join(s.Sailors.Put("bob", bob), s.Sailors.Put("ann", ann))
		}, "bob bob  blue 0"},
	} {
		m := newScripted(t, contract.ReferencesFormat, false, sailorByEmail, crewByName)
		m.write(fillHarbor)

		var err error
		m.write(func(s *harbor) { err = test.write(s) })
		bob := stateIn[harbor](m.Machine).Sailors.At("bob")
		got := fmt.Sprint(bob.Email, " ", bob.Name, " ", bob.Biography.Text, " ", bob.Crew.Name, " ", bob.Crew.Paid)
		if !errors.Is(err, statemachine.ErrDuplicate) || got != test.want {
			t.Errorf("%s: got %q, want %q; error: %v", name, got, test.want, err)
		}
	}
}

// A write often finds its row through another Map, and does not mean to keep half of a refused change.
func TestRowThatWasFoundThroughAnotherMapIsRestored(t *testing.T) {
	m := newScripted(t, contract.ReferencesFormat, false, sailorByEmail, crewByName)
	m.write(fillHarbor)
	m.write(func(s *harbor) { _ = s.change("bob", s.Sailors.At(s.Sessions.At(1).Name), "ann") })

	bob := stateIn[harbor](m.Machine).Sailors.At("bob")
	if bob.Email != "bob" || bob.Name != "bob" || bob.Biography.Text != "" {
		t.Errorf("got %+v with %+v, want no change", bob, bob.Biography)
	}
}

func TestCopiesDoNotGrowWithWhatRowsReach(t *testing.T) {
	const rows, bytesPerRow = 2000, 1500
	m := newScripted(t, contract.ReferencesFormat, false, sailorByEmail, crewByName)
	m.write(func(s *harbor) {
		small, large := &crew{Members: map[int]bool{}}, &crew{Members: map[int]bool{}}
		diary := &biography{Entries: make([]int, 40_000)}
		for id := range rows {
			small.Members[id%64], large.Members[id] = true, true
			r := &sailor{Email: fmt.Sprint(id), Crew: []*crew{small, large}[id%2]}
			r.Biography = diary
			_ = s.Sailors.Put(r.Email, r) // the addresses differ
		}
	})

	m.write(func(s *harbor) {
		heaptest.AtMost(t, rows*bytesPerRow, func() any {
			for key, r := range s.Sailors.All() {
				_ = s.Sailors.Put(key, r) // unchanged
			}
			return s
		})
	})
}

func newHarborSailor(email string) *sailor { return &sailor{Email: email, Crew: new(crew)} }

func TestReplacedTableKeepsItsUniqueIndex(t *testing.T) {
	type table = statemachine.Table[string, *sailor]
	filled := func(emails ...string) (rows table) {
		for i, email := range emails {
			_ = rows.Put(fmt.Sprint(i), newHarborSailor(email)) // it has no index
		}
		return rows
	}
	many := []string{"a"}
	for i := range 100 { // more than one log entry would add
		many = append([]string{fmt.Sprint(i)}, many...)
	}

	for name, replace := range map[string]func(*harbor){
		"empty": func(s *harbor) {
			s.Sailors = table{}
			_ = s.Sailors.Put("first", newHarborSailor("a"))
		},
		"filled": func(s *harbor) { s.Sailors = filled(many...) },
		"assigned back": func(s *harbor) {
			_ = s.Sailors.Put("first", newHarborSailor("a"))
			previous := s.Sailors
			s.Sailors = table{}
			_ = s.Sailors.Put("other", newHarborSailor("b"))
			s.Sailors = previous
		},
	} {
		for _, isOnDisk := range []bool{false, true} {
			for _, isSameWrite := range []bool{false, true} {
				m := newScripted(t, contract.ReferencesFormat, isOnDisk, sailorByEmail, crewByName)
				m.write(fillHarbor)
				if !isSameWrite {
					m.write(replace)
				}
				m.write(func(s *harbor) {
					if isSameWrite {
						replace(s)
					}
					refused, accepted := s.Sailors.Put("x", newHarborSailor("a")), s.Sailors.Put("y", newHarborSailor("b"))
					_, isFound, err := sailorByEmail.Get(s, statemachine.NewKey("", "a"))
					if !errors.Is(refused, statemachine.ErrDuplicate) || accepted != nil || !isFound {
						t.Errorf("%s: the Puts return %v and %v, and the query %t, %v", name, refused, accepted, isFound, err)
					}
				})
			}
		}
	}
}

func TestAtomicReplacementWithDuplicatesFails(t *testing.T) {
	reload := statemachine.Write("reload", func(s *league, _ statemachine.Meta, isInPlace bool) (bool, error) {
		rows := new(statemachine.Table[int, *player])
		if isInPlace {
			s.Players, rows = *rows, &s.Players
		}
		err := errors.Join(rows.Put(1, &player{Email: "b"}), rows.Put(2, &player{Email: "b"}))
		s.Players = *rows
		return true, err
	})
	byEmail := statemachine.Index("email", func(s *league) *statemachine.Table[int, *player] { return &s.Players },
		func(p *player) statemachine.Key { return statemachine.NewKey(p.Email) }).Unique()

	for _, isOnDisk := range []bool{false, true} {
		for _, isInPlace := range []bool{false, true} {
			m := newScripted(t, contract.ReferencesFormat, isOnDisk, byEmail, reload, statemachine.Atomic[*league]())
			m.write(func(s *league) { _ = s.Players.Put(7, &player{Email: "a"}) })
			response := applyAtSecond(t, m.Machine, 2, 1, must[statemachine.Request](t)(reload.With(isInPlace)).Command)

			m.write(func(s *league) {
				rows, err := byEmail.List(s, "")
				refused := s.Players.Put(8, &player{Email: "a"})
				if code := typed.ErrorCode(response); code != "DUPLICATE" || len(rows) != 1 || refused == nil {
					t.Errorf("in place: %t: got %q, then %d rows (%v) and %v", isInPlace, code, len(rows), err, refused)
				}
			})
		}
	}
}

// A restored replica has no indexes in the copy, so no other may use them.
func TestCopyOfATableDoesNotChangeItsIndex(t *testing.T) {
	type state struct {
		League league
		Backup statemachine.Table[int, *player]
	}
	byEmail := statemachine.Index("email", func(s *state) *statemachine.Table[int, *player] { return &s.League.Players },
		func(p *player) statemachine.Key { return statemachine.NewKey(p.Email) }).Unique()
	m := newScripted(t, contract.ReferencesFormat, false, byEmail)

	for i, write := range []func(*state){
		func(s *state) { _ = s.League.Players.Put(1, &player{Email: "a"}); s.Backup = s.League.Players },
		func(s *state) { s.Backup.Delete(1); _ = s.Backup.Put(2, &player{Email: "b"}) },
		func(s *state) { s.League.Players = s.Backup },
	} {
		m.write(write)
		if err := m.Machine.(interface{ VerifyIndexes() error }).VerifyIndexes(); err != nil {
			t.Errorf("write %d: %v", i, err)
		}
	}
}

func TestRowOfAReplacedTableIsRestored(t *testing.T) {
	for _, isOnDisk := range []bool{false, true} {
		m := newScripted(t, contract.ReferencesFormat, isOnDisk, sailorByEmail, crewByName)
		m.write(func(s *harbor) {
			var rows statemachine.Table[string, *sailor]
			_, _ = rows.Put("ann", newHarborSailor("a")), rows.Put("bob", newHarborSailor("b"))
			s.Sailors = rows

			bob := s.Sailors.At("bob")
			bob.Email = "a"
			if err := s.Sailors.Put("bob", bob); !errors.Is(err, statemachine.ErrDuplicate) {
				t.Errorf("on disk: %t: Put returned %v", isOnDisk, err)
			}
		})
		m.write(func(s *harbor) {
			if email := s.Sailors.At("bob").Email; email != "b" {
				t.Errorf("on disk: %t: the address is %q, want b", isOnDisk, email)
			}
		})
	}
}

func TestPutIntoACopiedTableLeavesTheOriginal(t *testing.T) {
	type (
		table = statemachine.Table[int, string]
		state struct {
			A, B    table
			Indexes statemachine.Indexes
		}
	)
	key := func(row string) statemachine.Key { return statemachine.NewKey(row) }
	inA := statemachine.Index("a", func(s *state) *table { return &s.A }, key).Unique()
	inB := statemachine.Index("b", func(s *state) *table { return &s.B }, key).Unique()

	for _, isOnDisk := range []bool{false, true} {
		m := newScripted(t, contract.ReferencesFormat, isOnDisk, inA, inB)
		m.write(func(s *state) { _ = s.A.Put(1, "x") })
		m.write(func(s *state) { s.B = s.A; _ = s.B.Put(2, "y") })
		m.write(func(s *state) {
			if s.A.Len() != 1 || s.B.Len() != 2 || s.B.Put(3, "x") == nil {
				t.Errorf("on disk: %t: the tables have %d and %d rows, want 1 and 2", isOnDisk, s.A.Len(), s.B.Len())
			}
		})
	}
}

// The restored pointer brings back an array that Insert has overwritten only if it had the capacity.
func TestRestoredTargetIsIndependentOfCapacity(t *testing.T) {
	const length = 2000
	for _, capacity := range []int{length, 2 * length} {
		m := newScripted(t, contract.ReferencesFormat, false, sailorByEmail, crewByName)
		m.write(fillHarbor)
		m.write(func(s *harbor) { s.Sailors.At("bob").Biography.Entries = make([]int, length, capacity) })
		m.write(func(s *harbor) {
			bob := s.Sailors.At("bob")
			bob.Biography = &biography{Entries: slices.Insert(bob.Biography.Entries, 0, 1)}
			_ = s.refuseBob()
		})

		if got := stateIn[harbor](m.Machine).Sailors.At("bob").Biography.Entries; !slices.Equal(got, make([]int, length)) {
			t.Errorf("capacity %d: got %d entries from %d", capacity, len(got), got[0])
		}
	}
}
