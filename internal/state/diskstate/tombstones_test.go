package diskstate_test

import (
	"bytes"
	"cmp"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"testing"

	"github.com/connectraft/connect/internal/state/backing"
	"github.com/connectraft/connect/internal/state/boltfile"
	"github.com/connectraft/connect/internal/state/diskstate"
	"github.com/connectraft/connect/internal/test/fulltest"
	sm "github.com/connectraft/connect/statemachine"
)

// With this memory limit, tombstones spill to the file as delete marks after about 2,000 deletes of long keys.
const (
	tombstoneLimit = 64 << 20
	longKeyCount   = 6000
)

type longKeys struct{ M sm.Map[string, int] }

func paddedKey(i int) string { return fmt.Sprintf("%-4000.6d", i) }

func deleteMost(s *longKeys) {
	s.M.Set(paddedKey(0), -1)
	s.M.Set("new", 1)
	for key, n := range s.M.All() {
		if n > 10 && n%10 != 0 {
			s.M.Delete(key)
		}
	}
	s.M.Set(paddedKey(11), -1)
}

func fillLongKeys(s *longKeys) {
	for i := range longKeyCount {
		s.M.Set(paddedKey(i), i)
	}
}

// openLongKeys returns a committed state with longKeyCount entries.
func openLongKeys(t *testing.T, dir string, h *host) scripted {
	m := openScripted[longKeys](t, dir, diskstate.Options{NoSync: true})
	m.SetHost(h)
	check(t, m.Close())
	must(m.Open(dir))
	check(t, m.write(fillLongKeys))
	check(t, m.Commit(nil))
	return m
}

func TestLargeDeleteIsAtomic(t *testing.T) {
	fulltest.Only(t)
	dir := t.TempDir()
	m := openLongKeys(t, dir, &host{free: ample})
	reopen := func() {
		check(t, m.Close())
		must(m.Open(dir))
		_, _, err := m.Scrub(1 << 30)
		check(t, err)
	}
	memory := inMemory[longKeys]()
	model := memory.(backing.Machine).State().(*longKeys)
	fillLongKeys(model)
	before := checksumOf(t, memory.Snapshot)
	deleteMost(model)
	after := checksumOf(t, memory.Snapshot)
	apply := func() {
		defer debug.SetMemoryLimit(debug.SetMemoryLimit(tombstoneLimit))
		check(t, m.write(deleteMost))
		if size := m.UncommittedBytes(); size > 4<<20 {
			t.Errorf("UncommittedBytes() = %d MiB, want at most 4 MiB", size>>20)
		}
	}
	want := func(what string, snapshot func(io.Writer) error, sum uint32) {
		t.Helper()
		if checksumOf(t, snapshot) != sum {
			t.Fatalf("wrong state %s", what)
		}
	}

	committedBytes, _, err := m.Scrub(1 << 30)
	check(t, err)
	check(t, m.write(func(s *longKeys) { s.M.Set(paddedKey(12), 12) }))
	go must(m.StartCommit(nil))()
	apply()
	if isDurable := must(m.FinishCommit()); !isDurable {
		t.Error("the background commit was not reported as durable")
	}
	want("before the commit", m.Snapshot, after)
	reopen()
	want("after a crash", m.Snapshot, before)
	if size, _, err := m.Scrub(1 << 30); size != committedBytes || err != nil {
		t.Errorf("the buckets hold %d bytes after a crash, want %d; error %v", size, committedBytes, err)
	}

	frozen := m.Freeze()
	apply()
	check(t, m.Commit(nil))
	want("in a concurrent snapshot", frozen, before)
	reopen()
	want("after the commit", m.Snapshot, after)

	check(t, m.write(func(s *longKeys) { *s = longKeys{} }))
	check(t, m.Commit(nil))
	reopen()
	if size, _, err := m.Scrub(1 << 30); size != 0 || err != nil {
		t.Errorf("unused buckets hold %d bytes, want 0; error %v", size, err)
	}
}

// The disk has no space for a copy of the table or of the deleted keys. A crash between any two transactions leaves a complete commit.
func TestLargeDeleteFitsOnAFullDisk(t *testing.T) {
	fulltest.Only(t)
	dir, h := t.TempDir(), &host{free: ample}
	m := openLongKeys(t, dir, h)
	memory := inMemory[longKeys]()
	model := memory.(backing.Machine).State().(*longKeys)
	fillLongKeys(model)
	before := checksumOf(t, memory.Snapshot)
	deleteMost(model)
	after := checksumOf(t, memory.Snapshot)

	size := func() int64 { return must(os.Stat(filepath.Join(dir, boltfile.MapsFile))).Size() }
	capacity, calls := size()+4<<20, 0
	h.free = func() int64 {
		if calls++; calls%8 == 0 {
			if got := checksumOf(t, m.Freeze()); got != before && got != after {
				t.Error("the file holds part of a commit")
			}
		}
		return max(0, capacity-size())
	}
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(tombstoneLimit))
	check(t, m.write(deleteMost))
	if size := m.UncommittedBytes(); size > 4<<20 {
		t.Errorf("UncommittedBytes() = %d MiB, want at most 4 MiB", size>>20)
	}
	check(t, m.Commit(nil))
	check(t, m.Close())
	boltfile.MarkSuspect(dir)
	must(m.Open(dir))
	if checksumOf(t, m.Snapshot) != after {
		t.Error("wrong state after a restart")
	}
	check(t, m.Commit(nil))
	if m.LacksSpace() || m.ReusableBytes() < size()/3 {
		t.Errorf("%d of %d bytes are reusable, want at least a third and LacksSpace() = false", m.ReusableBytes(), size())
	}
}

// The marks of a delete that a crash has interrupted must not be committed with the next delete.
func TestMarksOfAnUncommittedDeleteAreDiscarded(t *testing.T) {
	fulltest.Only(t)
	dir := t.TempDir()
	m := openLongKeys(t, dir, &host{free: ample})
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(tombstoneLimit))
	check(t, m.write(deleteMost))
	check(t, m.Close())
	must(m.Open(dir))
	if !deleteHalfSpills(t, m) {
		t.Fatal("the tombstones stayed in memory, want them spilled to the file")
	}
	check(t, m.Commit(nil))
	check(t, m.write(func(s *longKeys) {
		want := longKeyCount / 2
		for _, n := range s.M.All() {
			if n != want {
				t.Fatalf("got element %d, want %d", n, want)
			}
			want++
		}
		if want != longKeyCount {
			t.Errorf("the elements end at %d, want %d", want, longKeyCount)
		}
	}))
}

// deleteHalfSpills deletes half of the keys, whose tombstones are estimated at 47 MiB, and reports whether they were moved to the file.
func deleteHalfSpills(t *testing.T, m scripted) bool {
	runtime.GC() // updates the size of the live heap
	check(t, m.write(func(s *longKeys) {
		for i := range longKeyCount / 2 {
			s.M.Delete(paddedKey(i))
		}
	}))
	return m.UncommittedBytes() < 4<<20
}

func TestGroupsShareTheBudgetForTombstones(t *testing.T) {
	fulltest.Only(t)
	var groups [4]scripted
	for i := range groups {
		groups[i] = openLongKeys(t, t.TempDir(), &host{free: ample})
	}
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(int64(liveHeap()) + 150<<20))
	if deleteHalfSpills(t, groups[0]) {
		t.Error("a delete that fits in memory was written to the file")
	}
	if !deleteHalfSpills(t, groups[1]) {
		t.Error("the second group's tombstones were not spilled, although the shared budget is exceeded")
	}
	check(t, groups[0].Commit(nil))
	if deleteHalfSpills(t, groups[2]) {
		t.Error("a commit has not released its part of the budget")
	}
	check(t, groups[2].Close())
	if deleteHalfSpills(t, groups[3]) {
		t.Error("Close has not released its part of the budget")
	}
}

func TestLargeDeleteIsWrittenEarlierIfMemoryIsShort(t *testing.T) {
	fulltest.Only(t)
	m := openLongKeys(t, t.TempDir(), &host{free: ample})
	ballast := make([]byte, 128<<20)
	defer runtime.KeepAlive(ballast)
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(int64(liveHeap()) + 40<<20))
	if !deleteHalfSpills(t, m) {
		t.Error("the tombstones were not spilled, although they exceed the free memory")
	}
}

func checksumOf(t *testing.T, snapshot func(io.Writer) error) uint32 {
	sum := crc32.NewIEEE()
	check(t, snapshot(sum))
	return sum.Sum32()
}

func TestDeleteFuncDoesNotRetainKeys(t *testing.T) {
	fulltest.Only(t)
	testManyKeys(t, func(i int) string { return fmt.Sprintf("%0100d", i) })
	testManyKeys(t, func(i int) int32 { return int32(i - 100) })
}

func testManyKeys[K cmp.Ordered](t *testing.T, keyOf func(int) K) {
	type state struct{ M sm.Map[K, int] }
	const count = backing.KeysPerBatch*4 + 1000
	dir := t.TempDir()
	update(t, dir, func(s *state) {
		for i := range count {
			s.M.Set(keyOf(i), i)
		}
	})
	update(t, dir, func(s *state) {
		before := liveHeap()
		s.M.DeleteFunc(func(_ K, i int) bool {
			if i == count-1 && liveHeap()-before > 1<<20 {
				t.Error("the keys are still in memory")
			}
			return i != 7
		})
		if s.M.Len() != 1 || s.M.At(keyOf(7)) != 7 {
			t.Errorf("%d keys remain, want only %v", s.M.Len(), keyOf(7))
		}
	})
}

// A callback that adds or removes keys invalidates the positions that DeleteFunc has recorded.
func TestLargeDeleteFuncMatchesMemory(t *testing.T) {
	fulltest.Only(t)
	type state struct{ M, Other sm.Map[int, int] }
	const at = backing.KeysPerBatch*2 + 500
	for name, change := range map[string]func(*state){
		"nothing":   func(*state) {},
		"update":    func(s *state) { s.M.Set(at-2, -1) },
		"insert":    func(s *state) { s.M.Set(at-101, -1) },
		"delete":    func(s *state) { s.M.Delete(at - 100) },
		"nested":    func(s *state) { s.M.DeleteFunc(func(key, _ int) bool { return key%3 == 0 }) },
		"exchanged": func(s *state) { s.M, s.Other = s.Other, s.M },
	} {
		fillBoth := func(s *state) {
			for key := 0; key < 2*at; key++ {
				s.M.Set(key, key)
			}
			s.M.Delete(at - 101)
			s.Other.Set(at-4, 1)
		}
		deleteEven := func(s *state) {
			s.M.DeleteFunc(func(key, _ int) bool {
				if key == at {
					change(s)
				}
				return key%2 == 0
			})
		}
		dir, memory := t.TempDir(), inMemory[state]()
		model := memory.(backing.Machine).State().(*state)
		fillBoth(model)
		deleteEven(model)
		update(t, dir, fillBoth)
		if !bytes.Equal(update(t, dir, deleteEven), written(t, memory.Snapshot)) {
			t.Errorf("%s: the states differ", name)
		}
	}
}
