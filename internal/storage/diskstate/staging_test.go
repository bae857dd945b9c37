package diskstate_test

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"testing"

	"go.etcd.io/bbolt"

	"github.com/connectraft/connect/internal/storage/boltfile"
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

func fillLongKeys(s *longKeys) {
	for i := range stagingKeys {
		s.M.Set(paddedKey(i), i)
	}
}

// openLongKeys returns a committed state with stagingKeys entries.
func openLongKeys(t *testing.T, dir string, isHeld bool) scripted[longKeys] {
	m := openScripted[longKeys](t, dir, diskstate.Options{NoSync: true})
	m.SetHost(&host{free: ample, isHeld: isHeld})
	check(t, m.Close())
	must(m.Open(dir))
	check(t, m.write(fillLongKeys))
	check(t, m.Commit(nil))
	return m
}

func TestLargeDeleteIsStaged(t *testing.T) {
	t.Run("with digests", func(t *testing.T) { testStaging(t, false) })
	t.Run("during a hold", func(t *testing.T) { testStaging(t, true) })
}

func testStaging(t *testing.T, isHeld bool) {
	dir := t.TempDir()
	m := openLongKeys(t, dir, isHeld)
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

// Release 0.5 does not delete an unfinished copy, and would take its entries for those of a new table with the same ID.
func TestUnfinishedCopyAllowsDowngrade(t *testing.T) {
	dir := t.TempDir()
	m := openLongKeys(t, dir, true)
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(stagingLimit))
	check(t, m.write(deleteMost))
	check(t, m.Close())
	var ids []uint64
	check(t, boltfile.View(filepath.Join(dir, boltfile.MapsFile), func(tx *bbolt.Tx) error {
		if tx.Bucket([]byte("digests")) != nil {
			t.Error("the file has gained digests")
		}
		return tx.ForEach(func(name []byte, _ *bbolt.Bucket) error {
			if id, isTable := bytes.CutPrefix(name, []byte("map")); isTable {
				ids = append(ids, binary.BigEndian.Uint64(id))
			}
			return nil
		})
	}))
	if len(ids) != 2 || ids[1]-ids[0] < 1<<40 {
		t.Errorf("the tables have the IDs %v, want two that are far apart", ids)
	}
}

// stagesHalf deletes half of the keys, whose tombstones are estimated at 47 MiB, and reports whether they were moved to the file.
func stagesHalf(t *testing.T, m scripted[longKeys]) bool {
	runtime.GC() // updates the size of the live heap
	check(t, m.write(func(s *longKeys) {
		for i := range stagingKeys / 2 {
			s.M.Delete(paddedKey(i))
		}
	}))
	return m.UncommittedBytes() < 4<<20
}

func TestGroupsShareTheBudgetForTombstones(t *testing.T) {
	var groups [4]scripted[longKeys]
	for i := range groups {
		groups[i] = openLongKeys(t, t.TempDir(), false)
	}
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(int64(liveHeap()) + 150<<20))
	if stagesHalf(t, groups[0]) {
		t.Error("a delete that fits in memory was staged")
	}
	if !stagesHalf(t, groups[1]) {
		t.Error("the tombstones of two groups exceed the budget")
	}
	check(t, groups[0].Commit(nil))
	if stagesHalf(t, groups[2]) {
		t.Error("a commit has not released its part of the budget")
	}
	check(t, groups[2].Close())
	if stagesHalf(t, groups[3]) {
		t.Error("Close has not released its part of the budget")
	}
}

func TestLargeDeleteIsStagedEarlierIfMemoryIsShort(t *testing.T) {
	m := openLongKeys(t, t.TempDir(), false)
	ballast := make([]byte, 128<<20)
	defer runtime.KeepAlive(ballast)
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(int64(liveHeap()) + 40<<20))
	if !stagesHalf(t, m) {
		t.Error("the tombstones exceed the free memory")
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
