package diskstate_test

import (
	"cmp"
	"fmt"
	"hash/crc32"
	"io"
	"runtime/debug"
	"testing"

	"github.com/connectraft/connect/internal/storage/diskstate"
	"github.com/connectraft/connect/internal/typed/backing"
	sm "github.com/connectraft/connect/statemachine"
)

// The test's memory limit stages a table after about 2,000 deletes of these keys.
const (
	stagingLimit = 64 << 20
	stagingKeys  = 6000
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

func TestLargeDeleteIsStaged(t *testing.T) {
	dir := t.TempDir()
	m := openScripted[longKeys](t, dir, diskstate.Options{NoSync: true})
	reopen := func() {
		check(t, m.Close())
		must(m.Open(dir))
		_, _, err := m.Scrub(1 << 30)
		check(t, err)
	}
	fill := func(s *longKeys) {
		for i := range stagingKeys {
			s.M.Set(paddedKey(i), i)
		}
	}
	memory := inMemory[longKeys]()
	model := memory.(backing.Machine).State().(*longKeys)
	fill(model)
	before := checksumOf(t, memory.Snapshot)
	deleteMost(model)
	after := checksumOf(t, memory.Snapshot)
	apply := func() {
		defer debug.SetMemoryLimit(debug.SetMemoryLimit(stagingLimit))
		check(t, m.write(deleteMost))
		if size := m.UncommittedBytes(); size > 4<<20 {
			t.Errorf("%d MiB of changes are in memory", size>>20)
		}
	}
	want := func(what string, snapshot func(io.Writer) error, sum uint32) {
		t.Helper()
		if checksumOf(t, snapshot) != sum {
			t.Fatalf("wrong state %s", what)
		}
	}

	check(t, m.write(fill))
	check(t, m.Commit(nil))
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
		t.Errorf("unused buckets hold %d bytes; error %v", size, err)
	}
}

func checksumOf(t *testing.T, snapshot func(io.Writer) error) uint32 {
	sum := crc32.NewIEEE()
	check(t, snapshot(sum))
	return sum.Sum32()
}

func TestDeleteFuncDoesNotRetainKeys(t *testing.T) {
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
