package smtest_test

import (
	"errors"
	"math/rand/v2"
	"testing"

	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/statemachine"
	"github.com/connectraft/connect/statemachine/smtest"
)

type (
	roster struct {
		Writes, Found int
		Players       statemachine.Table[int, player]
		Indexes       statemachine.Indexes
		Results       statemachine.Feed[[]int]
	}
	player struct {
		Number int
		Scores []int
	}
	rosterWrite func(r *roster, m statemachine.Meta, n int) error
)

func newNumberIndex() *statemachine.IndexOf[*roster, int, player] {
	return statemachine.Index("number", func(r *roster) *statemachine.Table[int, player] { return &r.Players },
		func(p player) statemachine.Key { return statemachine.NewKey(p.Number) })
}

func (r *roster) add(n int) error { return r.Players.Put(n, player{n, []int{0}}) }

// checkRoster checks a service with one write, whose argument is below 24.
func checkRoster(write rosterWrite, declared ...statemachine.On[*roster]) func(testing.TB) {
	command := statemachine.Write("write", func(r *roster, m statemachine.Meta, n int) (int, error) {
		r.Writes++
		return n, write(r, m, n)
	})
	return func(t testing.TB) {
		smtest.OneProcess(t)
		smtest.Declare(t, declared...)
		smtest.Check(t, func() *roster { return new(roster) }, func(r *rand.Rand) (statemachine.Request, error) { return command.With(r.IntN(24)) })
	}
}

// wantRosterFinding requires a warning that Pedantic turns into a failure, or no finding if want is empty.
func wantRosterFinding(t *testing.T, name, want string, write rosterWrite, declared ...statemachine.On[*roster]) {
	check := checkRoster(write, declared...)
	if want != "" {
		wantReport(t, name, "warning: "+want, check)
	}
	wantReport(t, name+", pedantic", want, func(t testing.TB) {
		smtest.Pedantic(t)
		check(t)
	})
}

func TestScanIsReadOnly(t *testing.T) {
	fulltest.Only(t)
	const modifies = "modifies a row that Scan has yielded"
	index, atomic := newNumberIndex(), statemachine.Atomic[*roster]()
	scan := func(visit func(r *roster, id int, p player)) rosterWrite {
		return func(r *roster, _ statemachine.Meta, n int) error {
			rows, _ := index.Scan(r, statemachine.NewKey(n), statemachine.NewKey(n+3))
			if n%2 == 0 {
				rows = r.Players.Scan(n, n+3)
			}
			for id, p := range rows {
				visit(r, id, p)
			}
			if r.Writes%3 == 0 && n < 12 {
				return errors.New("rolled back")
			}
			return r.add(n)
		}
	}
	inPlace := scan(func(_ *roster, _ int, p player) { p.Scores[0]++ })
	wantReport(t, "in place", modifies, checkRoster(inPlace, index, atomic))
	wantReport(t, "not atomic", "Scan had yielded it", checkRoster(inPlace, index))
	wantReport(t, "before Get", modifies, checkRoster(scan(func(r *roster, id int, p player) {
		p.Scores[0]++
		r.Players.Get(id)
	}), index, atomic))
	wantReport(t, "after the loop", modifies, checkRoster(func(r *roster, _ statemachine.Meta, n int) error {
		last := []int{0}
		for _, p := range r.Players.Scan() {
			last = p.Scores
		}
		last[0]++
		return r.add(n)
	}, atomic))

	// Check also compares these with a replica on disk, and verifies their rollbacks.
	wantRosterFinding(t, "Get", "", scan(func(r *roster, id int, p player) {
		r.Players.At(id).Scores[0]++
		r.Found += p.Scores[0]
	}), index, atomic)
	wantRosterFinding(t, "Delete", "", scan(func(r *roster, id int, _ player) { r.Players.Delete(id) }), index, atomic)
	wantRosterFinding(t, "new row", "", func(r *roster, _ statemachine.Meta, n int) error {
		scores := []int{0}
		err := r.Players.Put(n, player{n, scores})
		for range r.Players.Scan() {
			scores[0]++
		}
		return err
	}, atomic)
}

func TestWriteThatCopiesManyRowsIsReported(t *testing.T) {
	fulltest.Only(t)
	for want, step := range map[string]int{"Loop with Scan": 0, "": 1} {
		wantRosterFinding(t, want, want, func(r *roster, _ statemachine.Meta, n int) error {
			for _, p := range r.Players.All() {
				p.Scores[0] += step
			}
			return r.add(n)
		}, statemachine.Atomic[*roster]())
	}
	wantRosterFinding(t, "DeleteFunc", "", func(r *roster, _ statemachine.Meta, n int) error {
		r.Players.DeleteFunc(func(id int, _ player) bool { return id == n })
		return r.add(n)
	}, statemachine.Atomic[*roster]())
}

// A Feed has no Scan.
func TestWriteThatCopiesManyEventsIsReported(t *testing.T) {
	fulltest.Only(t)
	wantRosterFinding(t, "Get", "read fewer events of a Feed", func(r *roster, m statemachine.Meta, n int) error {
		last := r.Results.Append(m, "", []int{n}, statemachine.Retention{})
		for offset := range last {
			r.Results.Get("", offset)
		}
		return nil
	}, statemachine.Atomic[*roster]())
}

func TestMistakesWithPutAreReported(t *testing.T) {
	fulltest.Only(t)
	unique := newNumberIndex().Unique()
	wantRosterFinding(t, "statement", "ignores the error", func(r *roster, _ statemachine.Meta, n int) error {
		r.Players.Put(r.Writes, player{Number: n})
		return nil
	}, unique)
	wantRosterFinding(t, "handled or impossible", "", func(r *roster, _ statemachine.Meta, n int) error {
		if err := r.Players.Put(r.Writes, player{Number: n}); err != nil {
			_ = r.Players.Put(0, player{Number: 12345})
		}
		return nil
	}, unique)
	wantRosterFinding(t, "ID from Meta", "the same meta.Index", func(r *roster, m statemachine.Meta, n int) error {
		return r.Players.Put(int(m.Index), player{Number: n})
	}, unique, statemachine.Atomic[*roster]())
}

func TestMishandledErrIndexingIsReported(t *testing.T) {
	fulltest.Only(t)
	const differs = "neither has its usual result"
	index, atomic := newNumberIndex().Since(2), statemachine.Atomic[*roster]()
	handling := func(handle func(r *roster, n int, err error) (bool, error)) rosterWrite {
		return func(r *roster, m statemachine.Meta, n int) error {
			if m.Version < 2 {
				return r.add(n)
			}
			_, found, err := index.Get(r, statemachine.NewKey(n))
			if err != nil {
				found, err = handle(r, n, err)
			}
			if found {
				r.Found++
			}
			return err
		}
	}
	returns := handling(func(_ *roster, _ int, err error) (bool, error) { return false, err })
	wantRosterFinding(t, "returned", "", returns, index, atomic)
	wantRosterFinding(t, "returned after a change", differs, returns, index)
	wantRosterFinding(t, "treated as absent", differs, handling(func(*roster, int, error) (bool, error) { return false, nil }), index)
	wantRosterFinding(t, "panic", "fail with ErrIndexing", handling(func(_ *roster, _ int, err error) (bool, error) { panic(err) }), index)
	wantRosterFinding(t, "fallback", "", handling(func(r *roster, n int, _ error) (bool, error) {
		_, found := r.Players.Get(n)
		return found, nil
	}), index)

	add := func(r *roster, _ statemachine.Meta, n int) error { return r.add(n) }
	wantRosterFinding(t, "ignored in an upgrade", "ignores the error", add, index, statemachine.Upgrade(2, func(r *roster, _ statemachine.Meta) error {
		rows, _ := index.List(r, "")
		r.Found = len(rows)
		return nil
	}))
	// The leader delays version 3 during the build, but not because of duplicates.
	for want, earlier := range map[string]*statemachine.IndexOf[*roster, int, player]{"": index, "fail with ErrIndexing": newNumberIndex().Unique().Since(2)} {
		wantRosterFinding(t, "later upgrade", want, add, earlier, statemachine.Upgrade(3, func(r *roster, _ statemachine.Meta) error {
			_, err := earlier.List(r, "")
			return err
		}))
	}
}

func TestQueryOfRemovedIndexIsReported(t *testing.T) {
	fulltest.Only(t)
	index, atomic := newNumberIndex().Until(2), statemachine.Atomic[*roster]()
	queriesUpTo := func(version int) rosterWrite {
		return func(r *roster, m statemachine.Meta, n int) error {
			if m.Version <= version {
				if _, err := index.List(r, statemachine.NewKey(n)); err != nil {
					return err
				}
			}
			return r.add(n)
		}
	}
	wantRosterFinding(t, "removed", "index number, which always fails from version 2", queriesUpTo(2), index, atomic)
	wantRosterFinding(t, "not removed yet", "", queriesUpTo(1), index, atomic)
}
