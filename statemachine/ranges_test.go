package statemachine_test

import (
	"cmp"
	"errors"
	"iter"
	"maps"
	"math"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/state/footprint"
	"github.com/connectraft/connect/internal/state/typed"
	sm "github.com/connectraft/connect/statemachine"
)

// rankedState has the same rows in a Map and in a Table. A row holds its rank.
type rankedState struct {
	Map     sm.Map[int8, []int]
	Table   sm.Table[int8, []int]
	Indexes sm.Indexes
}

func (s *rankedState) table() *sm.Table[int8, []int] { return &s.Table }

func (s *rankedState) put(id int8, rank int) {
	s.Map.Set(id, []int{rank})
	_ = s.Table.Put(id, []int{rank}) // no index is unique
}

func rankKey(row []int) sm.Key { return sm.NewKey(row[0]) }

var (
	byRank      = sm.Index("rank", (*rankedState).table, rankKey)
	byRankAgain = sm.Index("again", (*rankedState).table, rankKey)
)

// rankedMachine runs functions as the commands of an atomic service.
type rankedMachine struct {
	sm.Machine
	t           *testing.T
	write, read sm.Request
	body        func(*rankedState) error
}

func newRankedMachine(t *testing.T, isOnDisk bool) *rankedMachine {
	m := &rankedMachine{t: t}
	write := sm.Write("write", func(s *rankedState, _ sm.Meta, _ bool) (bool, error) { return true, m.body(s) })
	read := sm.Read("read", func(s *rankedState, _ bool) (bool, error) { return true, m.body(s) })
	m.write, m.read = valueOf(write.With(true)), valueOf(read.With(true))
	m.Machine = newRuleMachine(t, write, read, byRank, byRankAgain, sm.Atomic[*rankedState]())
	if isOnDisk {
		m.Machine = openOnDisk(t, m.Machine)
	}
	return m
}

// apply runs a write, which then fails with err if that is not nil.
func (m *rankedMachine) apply(err error, body func(*rankedState)) {
	m.body = func(s *rankedState) error { body(s); return err }
	applyAtSecond(m.t, m, 1, 1, m.write.Command)
	if onDisk, ok := m.Machine.(interface{ Commit([]sm.Record) error }); ok {
		if err := onDisk.Commit(nil); err != nil {
			m.t.Fatal(err)
		}
	}
}

func (m *rankedMachine) query(body func(*rankedState)) {
	m.body = func(s *rankedState) error { body(s); return nil }
	valueOf(m.Query(m.read.Command))
}

func valueOf[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func onBothStorages(t *testing.T, test func(*testing.T, *rankedMachine)) {
	t.Run("memory", func(t *testing.T) { test(t, newRankedMachine(t, false)) })
	t.Run("disk", func(t *testing.T) { test(t, newRankedMachine(t, true)) })
}

// ranks is the model of a rankedState.
type ranks map[int8]int

// compare orders rows as the index does.
func (m ranks) compare(a, b int8) int { return cmp.Or(cmp.Compare(m[a], m[b]), cmp.Compare(a, b)) }

// selected returns the IDs of the rows that match, in ascending order.
func (m ranks) selected(matches func(id int8) bool) []int8 {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(m)), func(id int8) bool { return !matches(id) })
}

func ranksIn(rows iter.Seq2[int8, []int]) ranks {
	m := ranks{}
	for id, row := range rows {
		m[id] = row[0]
	}
	return m
}

func wantEqual[T any](t *testing.T, what string, got, want T) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Fatalf("%s: got %v, want %v", what, got, want)
	}
}

func wantFirst(t *testing.T, rows iter.Seq2[int8, []int], want []int8) {
	t.Helper()
	if id, _, ok := sm.First(rows); ok != (len(want) > 0) || ok && id != want[0] {
		t.Fatalf("First returned %d, %t; want the first of %v", id, ok, want)
	}
}

func TestRangeOperationsAgainstModel(t *testing.T) {
	onBothStorages(t, func(t *testing.T, m *rankedMachine) {
		r, model := rand.New(rand.NewPCG(1, 0)), ranks{}
		drawID := func() int8 { return int8(math.MinInt8 + 5*r.IntN(52)) } // includes both extremes
		for range 200 {
			m.apply(nil, func(s *rankedState) {
				for range r.IntN(30) {
					id := drawID()
					model[id] = int(drawID()) / 20 * 20
					s.put(id, model[id])
				}
			})

			// The same bounds select IDs in the Map and in the Table, and ranks in the index.
			first, end := drawID(), []int8{drawID()}[:r.IntN(2)]
			isInRange := func(n int) bool { return n >= int(first) && (len(end) == 0 || n < int(end[0])) }
			firstKey, endKey := sm.NewKey(first), []sm.Key{}
			for _, n := range end {
				endKey = append(endKey, sm.NewKey(n))
			}
			byID := model.selected(func(id int8) bool { return isInRange(int(id)) })
			inIndex := model.selected(func(id int8) bool { return isInRange(model[id]) })
			slices.SortFunc(inIndex, model.compare)

			m.query(func(s *rankedState) {
				wantEqual(t, "Map.CountFrom", s.Map.CountFrom(first, end...), len(byID))
				wantEqual(t, "Table.CountFrom", s.Table.CountFrom(first, end...), len(byID))
				wantEqual(t, "IndexOf.CountFrom", valueOf(byRank.CountFrom(s, firstKey, endKey...)), len(inIndex))
				if len(end) > 0 {
					wantFirst(t, s.Map.Range(first, end[0]), byID)
					wantFirst(t, valueOf(byRank.Range(s, firstKey, endKey[0])), inIndex)
					return
				}
				wantFirst(t, s.Table.From(first), byID)
				wantScanned(t, valueOf(byRank.From(s, firstKey)), inIndex...)
				wantEqual(t, "Map.PageFrom", len(valueOf(s.Map.PageFrom(first, sm.Paging{})).Rows), len(byID))
				wantEqual(t, "IndexOf.PageFrom", len(valueOf(byRank.PageFrom(s, firstKey, sm.Paging{})).Rows), len(inIndex))
			})

			rejection, deleted := []error{nil, errors.New("rejected")}[r.IntN(2)], byID
			m.apply(rejection, func(s *rankedState) {
				if r.IntN(2) == 0 {
					wantEqual(t, "Map.DeleteFrom", s.Map.DeleteFrom(first, end...), len(byID))
					wantEqual(t, "Table.DeleteFrom", s.Table.DeleteFrom(first, end...), len(byID))
					return
				}
				wantEqual(t, "IndexOf.DeleteFrom", valueOf(byRank.DeleteFrom(s, firstKey, endKey...)), len(inIndex))
				deleted = inIndex
				s.Map.DeleteFunc(func(id int8, _ []int) bool { return slices.Contains(inIndex, id) })
			})
			maps.DeleteFunc(model, func(id int8, _ int) bool { return rejection == nil && slices.Contains(deleted, id) })

			m.query(func(s *rankedState) {
				wantEqual(t, "the Map", ranksIn(s.Map.All()), model)
				wantEqual(t, "the Table", ranksIn(s.Table.All()), model)
				wantEqual(t, "the entries of another index", valueOf(byRankAgain.CountFrom(s, "")), len(model))
			})
		}
	})
}

func TestPageStartsAfterAnyRow(t *testing.T) {
	onBothStorages(t, func(t *testing.T, m *rankedMachine) {
		m.apply(nil, func(s *rankedState) {
			for _, id := range []int8{0, 2, 4, 6} {
				s.put(id, 1)
			}
		})
		m.query(func(s *rankedState) {
			for _, c := range []struct {
				after      int8
				isBackward bool
				want       int
			}{{2, false, 2}, {2, true, 1}, {3, false, 2}, {3, true, 2}, {6, false, 0}, {0, true, 0}} {
				paging := sm.Paging{Cursor: s.Table.CursorAfter(c.after), Backward: c.isBackward}
				wantEqual(t, "rows of the Table", len(valueOf(s.Table.PageFrom(0, paging)).Rows), c.want)
				paging.Cursor = byRank.CursorAfter(s, c.after, []int{1})
				wantEqual(t, "rows of the index", len(valueOf(byRank.Page(s, sm.NewKey(1), paging)).Rows), c.want)
			}
			if _, err := s.Map.PageFrom(2, sm.Paging{Cursor: s.Map.CursorAfter(0)}); !errors.Is(err, sm.ErrPageCursor) {
				t.Errorf("a cursor below the range got %v, want ErrPageCursor", err)
			}
		})
	})
}

func TestWatchedRangeOperationsDependOnlyOnTheirRange(t *testing.T) {
	write, run := scanWriter[int](t)
	byValue := sm.Index("value", (*scanState[int]).table, func(n int) sm.Key { return sm.NewKey(n) })
	for name, c := range map[string]struct {
		read func(*scanState[int])
		want []int // the rows whose insertion or deletion invalidates the read
	}{
		"First":      {func(s *scanState[int]) { sm.First(s.Rows.From(1)) }, []int{1, 2}},
		"count":      {func(s *scanState[int]) { s.Rows.CountFrom(1, 4) }, []int{1, 2, 3}},
		"open count": {func(s *scanState[int]) { s.Rows.CountFrom(3) }, []int{3, 4}},
		"index":      {func(s *scanState[int]) { valueOf(byValue.CountFrom(s, sm.NewKey(1), sm.NewKey(4))) }, []int{1, 2, 3}},
	} {
		read := sm.Read("read", func(s *scanState[int], _ bool) (bool, error) { c.read(s); return true, nil })
		var got []int
		for id := range 5 {
			m := newRuleMachine(t, write, read, byValue)
			run(m, func(s *scanState[int]) { _ = s.Rows.Put(2, 2) })
			watch := &footprint.Read{OnStale: func() { got = append(got, id) }}
			m.(typed.Machine).Tracker().Run(watch, func() { valueOf(m.Query(valueOf(read.With(true)).Command)) })
			run(m, func(s *scanState[int]) {
				if s.Rows.DeleteFrom(id, id+1) == 0 {
					_ = s.Rows.Put(id, id)
				}
			})
		}
		wantEqual(t, name, got, c.want)
	}
}

func TestAtomicCountAndDeletionCopyNoRows(t *testing.T) {
	m, audit := newRankedMachine(t, false), new(typed.Audit)
	m.apply(nil, func(s *rankedState) {
		for id := range int8(30) {
			s.put(id, int(id))
		}
	})
	m.Machine.(interface{ SetAudit(*typed.Audit) }).SetAudit(audit)
	m.apply(nil, func(*rankedState) {})
	withoutRows := audit.Copied

	m.apply(nil, func(s *rankedState) {
		s.Map.CountFrom(0)
		s.Map.DeleteFrom(10)
		s.Table.DeleteFrom(20)
		valueOf(byRank.DeleteFrom(s, sm.NewKey(10)))
	})
	wantEqual(t, "copies", audit.Copied, withoutRows)

	m.apply(nil, func(s *rankedState) {
		row := s.Map.At(0)
		s.Map.CountFrom(0)
		row[0]++
		s.Map.At(1)[0]++
	})
	wantEqual(t, "a modified row is reported", audit.ModifiedScanned, false)
}

// Each step of a loop must yield the next row of the index that the loop has not visited.
func TestIndexLoopsAgainstModel(t *testing.T) {
	onBothStorages(t, func(t *testing.T, m *rankedMachine) {
		r, model := rand.New(rand.NewPCG(2, 0)), ranks{}
		for i := range 150 {
			m.apply(nil, func(s *rankedState) {
				change := func(id int8) {
					if model[id] = r.IntN(20); r.IntN(5) > 0 {
						s.put(id, model[id])
						return
					}
					s.Table.Delete(id)
					delete(model, id)
				}
				for range 10 {
					change(int8(r.IntN(30)))
				}

				loop, direction := byRank.Range, 1
				if i%3 == 1 {
					loop = byRank.Scan
				} else if i%3 == 2 {
					loop, direction = byRank.RangeBackward, -1
				}
				visited, last, lastRank := map[int8]bool{}, int8(0), 0
				remaining := func() []int8 {
					ids := model.selected(func(id int8) bool {
						isAhead := direction*cmp.Or(cmp.Compare(model[id], lastRank), cmp.Compare(id, last)) > 0
						return !visited[id] && model[id] >= 3 && model[id] < 17 && (isAhead || len(visited) == 0)
					})
					return slices.SortedFunc(slices.Values(ids), func(a, b int8) int { return direction * model.compare(a, b) })
				}
				for id, row := range valueOf(loop(s, sm.NewKey(3), sm.NewKey(17))) {
					if want := remaining(); len(want) == 0 || id != want[0] {
						t.Fatalf("loop %d: got row %d, want the first of %v", i, id, want)
					}
					visited[id], last, lastRank = true, id, row[0]
					for range r.IntN(4) {
						change([]int8{id, int8(r.IntN(30))}[r.IntN(2)])
					}
				}
				wantEqual(t, "rows that were not visited", len(remaining()), 0)
			})
		}
	})
}

func TestIndexLoopRevisitsRowsOnlyBelowLevel14(t *testing.T) {
	for level, want := range map[int]int{13: 5, 14: 1} {
		m := newRankedMachine(t, false)
		typed.SetFormat(m.Machine, level)
		m.apply(nil, func(s *rankedState) {
			s.put(1, 0)
			for id, row := range valueOf(byRank.Range(s, "", sm.NewKey(5))) {
				s.put(id, row[0]+1)
			}
			wantEqual(t, "rank", s.Table.At(1)[0], want)
		})
	}
}

// firstPages reads a page of one row from each Map and index, and returns their cursors and errors.
func firstPages(s *rankedState, cursor string) (next []string, errs []error) {
	paging := sm.Paging{Cursor: cursor, Limit: 1}
	a, errA := s.Map.Page(paging)
	b, errB := s.Table.Page(paging)
	c, errC := byRank.Page(s, "", paging)
	d, errD := byRankAgain.Page(s, "", paging)
	return []string{a.Next, b.Next, c.Next, d.Next}, []error{errA, errB, errC, errD}
}

func TestCursorsAreTaggedFromLevel14(t *testing.T) {
	// Clients keep cursors, so this also fixes their formats.
	ofIndex := cursorOf("p0000000000000001 p0000000000000001")
	untagged := []string{"fjE", "fjE", ofIndex, ofIndex}
	tagged := []string{"6c072b7f.fjE", "1b001be9.fjE", "587b47a8." + ofIndex, "9b1c647e." + ofIndex}

	onBothStorages(t, func(t *testing.T, m *rankedMachine) {
		m.apply(nil, func(s *rankedState) { s.put(1, 1); s.put(2, 2) })
		for level, want := range map[int][]string{13: untagged, 14: tagged} {
			check := func(s *rankedState) {
				got, _ := firstPages(s, "")
				wantEqual(t, "cursors", got, want)
				for i := range tagged {
					_, errs := firstPages(s, untagged[i])
					wantEqual(t, "error for a cursor of 0.13", errs[i], nil)
					_, errs = firstPages(s, tagged[i])
					for j, err := range errs {
						wantEqual(t, "a tagged cursor is rejected", errors.Is(err, sm.ErrPageCursor), i != j || level == 13)
					}
				}
			}
			transferSnapshot(t, m.Machine, m.Machine)
			typed.SetFormat(m.Machine, level)
			m.query(check)
			m.apply(nil, check)
		}
	})
}

// A restored replica does not know in which field a Map once was.
func TestMovedMapLosesItsCursorTag(t *testing.T) {
	newRankedMachine(t, false).apply(nil, func(s *rankedState) {
		moved := s.Map
		wantEqual(t, "cursor", moved.CursorAfter(1), "fjE")
	})
}

func TestIndexWithAnUnsupportedPartFailsAtStartup(t *testing.T) {
	type row struct{ Tags []string }
	type state = scanState[*row]
	start := func(key func(*row) sm.Key) error {
		_, err := sm.NewMachine(func() *state { return new(state) }, sm.Index("tags", (*state).table, key))
		return err
	}

	err := start(func(r *row) sm.Key { return sm.NewKey(r.Tags) })
	if err == nil || !strings.Contains(err.Error(), "index tags: statemachine: NewKey: unsupported part of type []string") {
		t.Errorf("got %v, want an unsupported part", err)
	}
	if err := start(func(r *row) sm.Key { return sm.NewKey(r.Tags[0]) }); err != nil {
		t.Errorf("a function that panics only for the zero row: %v", err)
	}
}

type ownValidation struct{ sm.Paging }

func (ownValidation) Validate() error { return nil }

func TestPagingIsValidatedAsAField(t *testing.T) {
	type args struct {
		Field    sm.Paging
		Optional *sm.Paging
		Nested   ownValidation
	}
	read := sm.Read("read", func(*rankedState, args) (bool, error) { return true, nil })
	valueOf(read.With(args{Field: sm.Paging{Limit: 1000}}))

	// A client's types need not have a Validate method.
	type paging struct {
		Cursor   string
		Limit    int
		Backward bool
	}
	unchecked := sm.Read("read", func(*rankedState, struct{ Field paging }) (bool, error) { return true, nil })
	_, encoded, _ := typed.Split(valueOf(unchecked.With(struct{ Field paging }{paging{Limit: -1}})).Command)
	errs := []error{read.Declaration().Check(encoded)}

	invalid := sm.Paging{Limit: 1001}
	for _, a := range []args{{Field: invalid}, {Optional: &invalid}, {Nested: ownValidation{invalid}}} {
		_, err := read.With(a)
		errs = append(errs, err)
	}
	for i, err := range errs {
		if err == nil || !strings.Contains(err.Error(), "invalid limit") {
			t.Errorf("case %d: got %v, want an invalid limit", i, err)
		}
	}
}
