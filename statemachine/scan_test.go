package statemachine_test

import (
	"bytes"
	"errors"
	"iter"
	"runtime"
	"slices"
	"testing"
	"weak"

	"github.com/connectraft/connect/internal/state/diskstate"
	"github.com/connectraft/connect/internal/state/footprint"
	"github.com/connectraft/connect/internal/state/typed"
	"github.com/connectraft/connect/statemachine"
)

type scanState[V any] struct {
	Rows    statemachine.Table[int, V]
	Indexes statemachine.Indexes
}

func (s *scanState[V]) table() *statemachine.Table[int, V] { return &s.Rows }

// scanWriter returns a write, and a function that runs its argument as that write.
func scanWriter[V any](t *testing.T) (statemachine.On[*scanState[V]], func(statemachine.Machine, func(*scanState[V]))) {
	var body func(*scanState[V])
	write := statemachine.Write("write", func(s *scanState[V], _ statemachine.Meta, _ bool) (bool, error) {
		body(s)
		return true, nil
	})
	return write, func(m statemachine.Machine, f func(*scanState[V])) {
		body = f
		request, _ := write.With(true)
		applyAtSecond(t, m, 1, 1, request.Command)
	}
}

func fillScanState(s *scanState[[]int]) {
	for id := range 10 {
		_ = s.Rows.Put(id, make([]int, 8))
	}
}

func wantScanned[K comparable, V any](t *testing.T, rows iter.Seq2[K, V], want ...K) {
	t.Helper()
	var got []K
	for key := range rows {
		got = append(got, key)
	}
	if !slices.Equal(got, want) {
		t.Errorf("got keys %v, want %v", got, want)
	}
}

func TestScanBounds(t *testing.T) {
	var m statemachine.Map[int, bool]
	for key := -1; key < 3; key++ {
		m.Set(key, true)
	}
	wantScanned(t, m.Scan(), -1, 0, 1, 2)
	wantScanned(t, m.Scan(1), 1, 2)
	wantScanned(t, m.Scan(0, 2), 0, 1)
}

func TestScanByStringPrefix(t *testing.T) {
	var m statemachine.Map[statemachine.Key, bool]
	key := func(name string) statemachine.Key { return statemachine.NewKey(name, 1) }
	for _, name := range []string{"a", "an", "an n", "ané", "ao"} {
		m.Set(key(name), true)
	}
	wantScanned(t, m.Scan(statemachine.NewKey("an"), statemachine.NewKey("an\xff")), key("an"), key("an n"), key("ané"))
}

func TestScanOnDiskReleasesItsRows(t *testing.T) {
	write, run := scanWriter[[]int](t)
	index := statemachine.Index("first", (*scanState[[]int]).table, func(row []int) statemachine.Key { return statemachine.NewKey(row[0]) })
	m, err := diskstate.New(newRuleMachine(t, write, index, statemachine.Atomic[*scanState[[]int]]()), diskstate.Options{NoSync: true})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := m.Open(t.TempDir()); err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	run(m, fillScanState)
	run(m, func(s *scanState[[]int]) {
		var seen []weak.Pointer[int]
		indexed, _ := index.Scan(s, "", statemachine.NewKey(1))
		for _, rows := range []iter.Seq2[int, []int]{s.Rows.Scan(), indexed} {
			for _, row := range rows {
				seen = append(seen, weak.Make(&row[0]))
			}
		}
		runtime.GC()
		if freed := slices.DeleteFunc(seen, func(p weak.Pointer[int]) bool { return p.Value() != nil }); len(freed) < 18 {
			t.Errorf("only %d of 20 scanned rows were freed", len(freed))
		}
	})
}

func TestFrozenSnapshotKeepsRowsThatAScanMoves(t *testing.T) {
	write, run := scanWriter[[]int](t)
	m := newRuleMachine(t, write, statemachine.Atomic[*scanState[[]int]]())
	run(m, fillScanState)
	var got, want bytes.Buffer
	err := m.Snapshot(&want)
	writeFrozen := m.(statemachine.Freezer).Freeze()
	run(m, func(s *scanState[[]int]) {
		for id, row := range s.Rows.Scan(0, 10) {
			s.Rows.Delete(id)
			_ = s.Rows.Put(id+10, row)
		}
	})
	run(m, func(s *scanState[[]int]) { s.Rows.At(15)[0]++ })
	if err := errors.Join(err, writeFrozen(&got)); err != nil || !bytes.Equal(got.Bytes(), want.Bytes()) {
		t.Errorf("got snapshot %x and error %v, want %x", &got, err, &want)
	}
}

func TestWatchedScanDependsOnlyOnItsRows(t *testing.T) {
	write, run := scanWriter[int](t)
	index := statemachine.Index("tens", (*scanState[int]).table, func(row int) statemachine.Key { return statemachine.NewKey(row / 10) })
	read := statemachine.Read("read", func(s *scanState[int], _ bool) (bool, error) {
		rows, err := index.Scan(s, statemachine.NewKey(1), statemachine.NewKey(2))
		wantScanned(t, rows, 1)
		wantScanned(t, s.Rows.Scan(3, 4), 3)
		return true, err
	})
	for changed, want := range []bool{false, true, false, true, false} {
		m := newRuleMachine(t, write, read, index)
		for id := range 5 {
			run(m, func(s *scanState[int]) { _ = s.Rows.Put(id, 10*id) })
		}
		isStale := false
		request, _ := read.With(true)
		watched := &footprint.Read{OnStale: func() { isStale = true }}
		m.(typed.Machine).Tracker().Run(watched, func() { _, _ = m.Query(request.Command) })
		run(m, func(s *scanState[int]) { _ = s.Rows.Put(changed, 10*changed+1) })
		if isStale != want {
			t.Errorf("after a change of row %d, got stale %t, want %t", changed, isStale, want)
		}
	}
}
