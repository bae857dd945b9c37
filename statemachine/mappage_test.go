package statemachine_test

import (
	"cmp"
	"encoding/base64"
	"encoding/json"
	"errors"
	"maps"
	"math"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/state/diskstate"
	"github.com/connectraft/connect/internal/state/footprint"
	"github.com/connectraft/connect/internal/state/txn"
	"github.com/connectraft/connect/internal/state/typed"
	"github.com/connectraft/connect/statemachine"
)

// pagedState has the same rows in a Map and in a Table.
type pagedState[K cmp.Ordered] struct {
	Map   statemachine.Map[K, []int]
	Table statemachine.Table[K, []int]
}

type pageArgs[K cmp.Ordered] struct {
	IsTable, IsRange bool
	From, To         K
	Paging           statemachine.Paging
}

func (s *pagedState[K]) page(a pageArgs[K]) (statemachine.Page[statemachine.KeyValue[K, []int]], error) {
	switch {
	case a.IsTable && a.IsRange:
		return s.Table.PageRange(a.From, a.To, a.Paging)
	case a.IsTable:
		return s.Table.Page(a.Paging)
	case a.IsRange:
		return s.Map.PageRange(a.From, a.To, a.Paging)
	}
	return s.Map.Page(a.Paging)
}

// set stores a row, or deletes it if its value is nil.
func (s *pagedState[K]) set(_ statemachine.Meta, row statemachine.KeyValue[K, []int]) (bool, error) {
	if row.Value == nil {
		s.Map.Delete(row.Key)
		s.Table.Delete(row.Key)
		return true, nil
	}
	s.Map.Set(row.Key, row.Value)
	return true, s.Table.Put(row.Key, row.Value)
}

// openOnDisk moves the Maps of a new machine to a temporary directory.
func openOnDisk(t *testing.T, m statemachine.Machine) *diskstate.Machine {
	t.Helper()
	onDisk, err := diskstate.New(m, diskstate.Options{NoSync: true})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := onDisk.Open(t.TempDir()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = onDisk.Close() })
	return onDisk
}

func TestPagesYieldEachLastingRowOnce(t *testing.T) {
	t.Run("string", func(t *testing.T) {
		checkRandomPages(t, func(r *rand.Rand) (key string) {
			for range r.IntN(4) {
				key += []string{"\x00", "a", "~", "\xff"}[r.IntN(4)]
			}
			return key
		})
	})
	t.Run("int8", func(t *testing.T) { checkRandomPages(t, func(r *rand.Rand) int8 { return int8(r.IntN(52)*5 - 128) }) })
	t.Run("uint64", func(t *testing.T) { checkRandomPages(t, func(r *rand.Rand) uint64 { return r.Uint64N(60) - 30 }) })
}

// checkRandomPages reads each page from a random replica: one is in memory and is restored from snapshots, and one is on disk.
func checkRandomPages[K cmp.Ordered](t *testing.T, drawKey func(*rand.Rand) K) {
	set, page := statemachine.Write("set", (*pagedState[K]).set), statemachine.Read("page", (*pagedState[K]).page)
	inMemory, onDisk := newRuleMachine(t, set, page), openOnDisk(t, newRuleMachine(t, set, page))
	callers := []statemachine.Caller{withoutCluster(inMemory, nil), withoutCluster(onDisk, nil)}
	r, model := rand.New(rand.NewPCG(1, 2)), map[K][]int{}

	// lasting holds the keys that have existed since the first page.
	var lasting map[K][]int
	write := func(deletedShare float64) {
		row := statemachine.KeyValue[K, []int]{Key: drawKey(r), Value: []int{r.Int()}}
		if model[row.Key] = row.Value; r.Float64() < deletedShare {
			row.Value = nil
			delete(model, row.Key)
			delete(lasting, row.Key)
		}
		for _, c := range callers {
			if _, err := set.Call(t.Context(), c, row); err != nil {
				t.Fatal(err)
			}
		}
	}

	for range 150 {
		deletedShare := r.Float64()
		for range r.IntN(60) {
			write(deletedShare)
		}
		if err := onDisk.Commit(nil); err != nil {
			t.Fatal(err)
		}
		a := pageArgs[K]{IsTable: r.IntN(2) == 0, IsRange: r.IntN(3) > 0, From: drawKey(r), To: drawKey(r)}
		a.Paging.Backward = r.IntN(2) == 0
		isInRange := func(key K) bool { return !a.IsRange || a.From <= key && key < a.To }

		lasting = maps.Clone(model)
		var keys []K
		for hasNext := true; hasNext; hasNext = a.Paging.Cursor != "" {
			a.Paging.Limit = 1 + r.IntN(8)
			got, err := page.Call(t.Context(), callers[r.IntN(2)], a)
			isShort := len(got.Rows) < a.Paging.Limit && got.Next != ""
			if err != nil || isShort || len(got.Rows) > a.Paging.Limit {
				t.Fatalf("%+v: got %v, %v", a, got, err)
			}
			for _, row := range got.Rows {
				if !isInRange(row.Key) || !slices.Equal(row.Value, model[row.Key]) || slices.Contains(keys, row.Key) {
					t.Fatalf("%+v: got the row %v after the keys %v; the current value is %v", a, row, keys, model[row.Key])
				}
				keys = append(keys, row.Key)
			}

			a.Paging.Cursor = got.Next
			for range r.IntN(4) {
				write(0.5)
			}
			transferSnapshot(t, inMemory, inMemory)
		}

		if a.Paging.Backward {
			slices.Reverse(keys)
		}
		if !slices.IsSorted(keys) {
			t.Fatalf("%+v: the keys %v are out of order", a, keys)
		}
		for key := range lasting {
			if isInRange(key) && !slices.Contains(keys, key) {
				t.Fatalf("%+v: the key %v is missing from %v", a, key, keys)
			}
		}
	}
}

func cursorOf(text string) string { return base64.RawURLEncoding.EncodeToString([]byte(text)) }

func TestInvalidKeyCursors(t *testing.T) {
	var m statemachine.Map[int8, bool]
	for key := range int8(30) {
		m.Set(key, true)
	}
	malformed := []string{"!", "=", "A", cursorOf("~15") + "\n", cursorOf("15"), cursorOf("~"), cursorOf("~x"), cursorOf("~015"),
		cursorOf("~271"), cursorOf("~99999999999999999999"), cursorOf(string(statemachine.NewKey(15)))}
	for _, isBackward := range []bool{false, true} {
		for _, cursor := range malformed {
			if page, err := m.Page(statemachine.Paging{Cursor: cursor, Backward: isBackward}); !errors.Is(err, statemachine.ErrPageCursor) {
				t.Errorf("Page with the cursor %q: got %v, %v; want ErrPageCursor", cursor, page, err)
			}
		}
		for _, cursor := range append(malformed, cursorOf("~9"), cursorOf("~20"), cursorOf("~-128")) {
			page, err := m.PageRange(10, 20, statemachine.Paging{Cursor: cursor, Backward: isBackward})
			if !errors.Is(err, statemachine.ErrPageCursor) || len(page.Rows) > 0 {
				t.Errorf("PageRange with the cursor %q: got %v, %v; want ErrPageCursor", cursor, page, err)
			}
		}
	}
}

func TestMapsAndIndexesRejectEachOthersCursors(t *testing.T) {
	index := statemachine.Index("all", rosterNames, func(name string) statemachine.Key { return nameKey(name) })
	s := stateIn[roster](newRuleMachine(t, index))
	var names statemachine.Map[string, bool]
	for id, name := range []string{"ann", "bob"} {
		_ = s.Names.Put(id, name) // the index is not unique
		names.Set(name, true)
	}
	ofIndex, _ := index.Page(s, "", statemachine.Paging{Limit: 1})
	ofMap, _ := names.Page(statemachine.Paging{Limit: 1})

	_, indexErr := index.Page(s, "", statemachine.Paging{Cursor: ofMap.Next})
	_, mapErr := names.Page(statemachine.Paging{Cursor: ofIndex.Next})
	if !errors.Is(indexErr, statemachine.ErrPageCursor) || !errors.Is(mapErr, statemachine.ErrPageCursor) {
		t.Errorf("got %v from the index and %v from the Map, want ErrPageCursor", indexErr, mapErr)
	}
}

func TestLimitsOfKeyPages(t *testing.T) {
	var m statemachine.Map[int, bool]
	if page, err := m.Page(statemachine.Paging{}); err != nil || page.Rows == nil {
		t.Errorf("an empty Map returned %#v, %v; want rows that are not null in JSON", page, err)
	}
	for key := range 1001 {
		m.Set(key, true)
	}
	for limit, want := range map[int]int{-1: 100, 0: 100, 7: 7, math.MaxInt: 1000} {
		if page, err := m.Page(statemachine.Paging{Limit: limit}); err != nil || len(page.Rows) != want {
			t.Errorf("limit %d: got %d rows and %v, want %d", limit, len(page.Rows), err, want)
		}
	}

	// Clients keep cursors, so this also fixes their format.
	first, _ := m.PageRange(5, 7, statemachine.Paging{Limit: 1})
	last, _ := m.PageRange(5, 7, statemachine.Paging{Limit: 1, Cursor: first.Next})
	got, _ := json.Marshal([]any{first, last})
	if want := `[{"Rows":[{"Key":5,"Value":true}],"Next":"fjU"},{"Rows":[{"Key":6,"Value":true}],"Next":""}]`; string(got) != want {
		t.Errorf("got %s, want %s", got, want)
	}

	if _, err := new(statemachine.Map[float64, bool]).Page(statemachine.Paging{Cursor: "fjU"}); err == nil {
		t.Error("floating-point keys are accepted")
	}
}

func TestKeyPagesEndBySizeOnlyInPagedReads(t *testing.T) {
	type state struct {
		Nested struct {
			Texts statemachine.Table[int, string]
		}
	}
	rows := 0
	count := func(s *state, paging statemachine.Paging) (bool, error) {
		page, err := s.Nested.Texts.Page(paging)
		rows = len(page.Rows)
		return true, err
	}
	paged := statemachine.Read("paged", count)
	plain := statemachine.Read("plain", func(s *state, _ bool) (bool, error) { return count(s, statemachine.Paging{}) })
	replace := statemachine.Write("replace", func(s *state, _ statemachine.Meta, paging statemachine.Paging) (bool, error) {
		*s = state{}
		for id := range 3 {
			_ = s.Nested.Texts.Put(id, strings.Repeat("x", 2<<20)) // the table has no index
		}
		return count(s, paging)
	})
	newMachine := func() statemachine.Machine { return newRuleMachine(t, paged, plain, replace) }
	pagedRead, _ := paged.With(statemachine.Paging{})
	plainRead, _ := plain.With(true)
	write, _ := replace.With(statemachine.Paging{})
	transaction := txn.Txn{Parts: []txn.Part{{IsRead: true, Command: pagedRead.Command}}}

	for name, m := range map[string]statemachine.Machine{"memory": newMachine(), "disk": openOnDisk(t, newMachine())} {
		var got []int
		query := func(read statemachine.Request) {
			if _, err := m.Query(read.Command); err != nil {
				t.Fatal(err)
			}
			got = append(got, rows)
		}
		for _, command := range [][]byte{write.Command, write.Command, transaction.Append(nil)} {
			applyAtSecond(t, m, 1, 1, command)
			got = append(got, rows)
			query(pagedRead)
		}
		query(plainRead)
		source := newMachine()
		applyAtSecond(t, source, 1, 1, write.Command)
		transferSnapshot(t, source, m)
		query(pagedRead)
		if want := []int{3, 2, 3, 2, 3, 2, 3, 2}; !slices.Equal(got, want) {
			t.Errorf("%s: got pages of %v rows, want %v", name, got, want)
		}
	}
}

func TestWatchedPageDependsOnlyOnItsRange(t *testing.T) {
	write, run := scanWriter[int](t)
	read := statemachine.Read("read", func(s *scanState[int], paging statemachine.Paging) (bool, error) {
		_, err := s.Rows.PageRange(1, 3, paging)
		return true, err
	})
	for changed, want := range []bool{false, true, true, false} {
		m := newRuleMachine(t, write, read)
		run(m, func(s *scanState[int]) { _ = s.Rows.Put(1, 0) })
		isStale := false
		request, _ := read.With(statemachine.Paging{})
		m.(typed.Machine).Tracker().Run(&footprint.Read{OnStale: func() { isStale = true }}, func() { _, _ = m.Query(request.Command) })
		run(m, func(s *scanState[int]) { _ = s.Rows.Put(changed, 1) })
		if isStale != want {
			t.Errorf("after a change of row %d, got stale %t, want %t", changed, isStale, want)
		}
	}
}

func TestRollbackCoversTheRowsOfAPage(t *testing.T) {
	write, run := scanWriter[[]int](t)
	fail := statemachine.Write("fail", func(s *scanState[[]int], _ statemachine.Meta, paging statemachine.Paging) (bool, error) {
		page, _ := s.Rows.Page(paging)
		page.Rows[0].Value[0]++
		return false, errors.New("rejected")
	})
	m := newRuleMachine(t, write, fail, statemachine.Atomic[*scanState[[]int]]())
	run(m, fillScanState)
	request, _ := fail.With(statemachine.Paging{})
	applyAtSecond(t, m, 1, 1, request.Command)
	if got := stateIn[scanState[[]int]](m).Rows.At(0)[0]; got != 0 {
		t.Errorf("got %d after the rollback, want 0", got)
	}
}

type bookmark struct{ Page int }

func (b bookmark) PageRange() int { return b.Page }

// Releases up to 0.12 have no methods Page and PageRange, so a program may have those names next to an embedded Map or Table.
func TestEmbeddingProgramKeepsItsSelectors(t *testing.T) {
	withMap := struct {
		statemachine.Map[string, int]
		bookmark
	}{bookmark: bookmark{1}}
	withTable := struct {
		statemachine.Table[string, int]
		bookmark
	}{bookmark: bookmark{2}}
	if got, want := []int{withMap.Page, withMap.PageRange(), withTable.Page, withTable.PageRange()}, []int{1, 1, 2, 2}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}

	withMap.Set("a", 1)
	if page, err := withMap.Map.Page(statemachine.Paging{}); err != nil || len(page.Rows) != 1 {
		t.Errorf("got %v, %v; want one row", page, err)
	}
}

func TestPagerHasTheAddressOfItsMap(t *testing.T) {
	for typ, fields := range map[reflect.Type][]string{
		reflect.TypeFor[statemachine.Map[string, int]]():   {"pager"},
		reflect.TypeFor[statemachine.Table[string, int]](): {"pager", "rows"},
	} {
		for _, name := range fields {
			if f, ok := typ.FieldByName(name); !ok || f.Offset != 0 {
				t.Errorf("%v.%s is missing, or has the offset %d", typ, name, f.Offset)
			}
		}
	}
}
