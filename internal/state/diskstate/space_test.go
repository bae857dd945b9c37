package diskstate_test

import (
	"bytes"
	"errors"
	"maps"
	"math"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/state/boltfile"
	"github.com/connectraft/connect/internal/state/diskstate"
	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/internal/test/proctest"
	sm "github.com/connectraft/connect/statemachine"
)

// host implements diskstate.Host. The machine calls free before each transaction.
type host struct {
	free  func() int64
	await func(error) error
}

func (h *host) FreeBytes() int64             { return h.free() }
func (h *host) RecordGrowth(int)             {}
func (h *host) AwaitSpace(cause error) error { return h.await(cause) }

func ample() int64 { return math.MaxInt64 }

// hosted is a scripted machine with a fake host and committed values in the Map A.
type hosted struct {
	scripted
	*host
	dir, path string
	// write is scripted.write, with the type of the script.
	write func(func(*texts)) error
}

func newHosted(t *testing.T, dir string, h *host) hosted {
	m := hosted{scripted: openScripted[texts](t, dir, diskstate.Options{}), host: h, dir: dir, path: filepath.Join(dir, boltfile.MapsFile)}
	m.write = func(script func(*texts)) error { return m.scripted.write(script) }
	return m
}

func openHosted(t *testing.T, dir string, count, size int) hosted {
	m := newHosted(t, dir, &host{free: ample})
	m.SetHost(m.host)
	m.reopen(t)
	check(t, m.write(func(s *texts) { fill(&s.A, count, size) }))
	check(t, m.Commit(nil))
	return m
}

func fill(m *sm.Map[int, string], count, size int) {
	for key := range count {
		m.Set(key, strings.Repeat("v", size))
	}
}

// reopen discards uncommitted changes, and verifies all pages.
func (m hosted) reopen(t *testing.T) {
	t.Helper()
	check(t, m.Close())
	boltfile.MarkSuspect(m.dir)
	_, err := m.Open(m.dir)
	check(t, err)
}

// setFreeSpace limits the further growth of the file.
func (m hosted) setFreeSpace(space int64) {
	capacity := must(os.Stat(m.path)).Size() + space
	m.free = func() int64 { return capacity - must(os.Stat(m.path)).Size() }
}

func deleteEveryFourth(s *texts) {
	for key, count := 0, s.A.Len(); key < count; key += 4 {
		s.A.Delete(key)
	}
}

func TestScatteredDeletesFitOnAFullDisk(t *testing.T) {
	for _, size := range []int{900, 20_000} {
		m := openHosted(t, t.TempDir(), 4<<20/size, size)
		m.setFreeSpace(256 << 10)
		check(t, m.write(deleteEveryFourth))
		want := written(t, m.Snapshot)

		check(t, m.Commit(nil))
		if m.LacksSpace() || m.UncommittedBytes() != 0 || m.free() < 64<<10 {
			t.Errorf("size %d: %d bytes uncommitted, %d free; want 0, at least 64 KiB and no journal", size, m.UncommittedBytes(), m.free())
		}
		m.reopen(t)
		if m.LacksSpace() || !bytes.Equal(written(t, m.Snapshot), want) {
			t.Errorf("size %d: the reopened state differs, or has a journal", size)
		}
	}
}

func TestFreedPagesAreReused(t *testing.T) {
	m := openHosted(t, t.TempDir(), 1000, 900)
	m.setFreeSpace(32 << 10)
	check(t, m.write(func(s *texts) { s.A.DeleteFunc(func(key int, _ string) bool { return key%4 > 0 }) }))
	check(t, m.Commit(nil))
	if got := m.ReusableBytes(); got < 400<<10 {
		t.Errorf("ReusableBytes() = %d, want at least 400 KiB", got)
	}
	check(t, m.write(func(s *texts) { fill(&s.B, 250, 900) }))
	check(t, m.Commit(nil))
}

// Free space changes randomly between transactions. The file must never contain a partial commit.
func TestCommitsInStepsAreAtomic(t *testing.T) {
	fulltest.Only(t)
	postponed, unfinished := 0, 0
	for seed := range uint64(20) {
		m, r := openHosted(t, t.TempDir(), 200, 900), rand.New(rand.NewPCG(seed, 0))
		durable := written(t, m.Snapshot)
		applied := durable
		m.free = func() int64 {
			if got := written(t, m.Freeze()); !bytes.Equal(got, durable) && !bytes.Equal(got, applied) {
				t.Errorf("seed %d: the file holds part of a commit", seed)
			}
			return r.Int64N(3) * 40 << 10
		}
		for range 15 {
			check(t, m.write(func(s *texts) {
				for range 15 {
					s.A.Delete(r.IntN(200))
					s.B.Delete(r.IntN(50))
				}
				s.A.Set(r.IntN(200), strings.Repeat("a", r.IntN(20_000)))
				s.B.Set(r.IntN(50), strings.Repeat("b", r.IntN(20_000)))
				if r.IntN(10) == 0 {
					s.B = sm.Map[int, string]{}
				}
			}))
			applied = written(t, m.Snapshot)
			if err := m.Commit([]sm.Record{{Key: []byte("at"), Value: []byte{byte(r.Uint32())}}}); errors.Is(err, diskstate.ErrNoSpace) {
				postponed++
			} else {
				check(t, err)
				if durable = applied; m.LacksSpace() {
					unfinished++
				}
			}
			if r.IntN(3) == 0 {
				m.reopen(t)
				applied = durable
			}
			if !bytes.Equal(written(t, m.Snapshot), applied) || !bytes.Equal(written(t, m.Freeze()), durable) {
				t.Fatalf("seed %d: the state or its last commit differs", seed)
			}
		}
		m.free = ample
		check(t, m.Commit(nil))
		if m.LacksSpace() || !bytes.Equal(written(t, m.Freeze()), applied) {
			t.Fatalf("seed %d: the final commit is incomplete", seed)
		}
	}
	if postponed == 0 || unfinished == 0 {
		t.Errorf("%d commits were postponed and %d left a journal, want some of both", postponed, unfinished)
	}
}

// Scans cache ranges of deleted keys (gaps). These must stay correct after a partly applied journal has removed their tombstones.
func TestScansMatchAModelWhileSpaceIsShort(t *testing.T) {
	const keys = 120
	for seed := range fulltest.Count[uint64](2, 20) {
		m, r := openHosted(t, t.TempDir(), keys, 900), rand.New(rand.NewPCG(seed, 0))
		m.free = func() int64 { return r.Int64N(3) * 40 << 10 }
		var model map[int]string
		check(t, m.read(func(s *texts) { model = maps.Collect(s.A.All()) }))
		compare := func(s *texts) {
			bound := r.IntN(keys)
			var got []int
			for key := range s.A.RangeBackward(0, bound) {
				got = append(got, key)
			}
			slices.Reverse(got)
			for key := range s.A.From(bound) {
				got = append(got, key)
			}
			if !slices.Equal(got, slices.Sorted(maps.Keys(model))) || s.A.Len() != len(model) || s.A.At(bound) != model[bound] {
				t.Errorf("seed %d: the Map differs from the model", seed)
			}
		}
		for range 40 {
			check(t, m.write(func(s *texts) {
				for key, end := r.IntN(keys), r.IntN(keys); key < end && r.IntN(10) > 0; key++ {
					s.A.Delete(key)
					delete(model, key)
				}
				compare(s)
				for range 4 {
					key := r.IntN(keys)
					model[key] = strings.Repeat("a", r.IntN(15_000))
					s.A.Set(key, model[key])
				}
			}))
			if err := m.Commit(nil); !errors.Is(err, diskstate.ErrNoSpace) {
				if check(t, err); r.IntN(5) == 0 {
					m.reopen(t)
				}
			}
			check(t, m.read(compare))
		}
	}
}

func TestDeletesNeedBoundedMemory(t *testing.T) {
	m := openHosted(t, t.TempDir(), 600, 100_000)
	check(t, m.write(deleteEveryFourth))
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	m.free = func() int64 {
		before := stats.TotalAlloc
		if runtime.ReadMemStats(&stats); stats.TotalAlloc-before > 16<<20 {
			t.Errorf("one transaction allocated %d MiB, want at most 16", (stats.TotalAlloc-before)>>20)
		}
		return ample()
	}
	check(t, m.Commit(nil))
	m.free()
}

func TestRestoreWaitsForSpace(t *testing.T) {
	m := openHosted(t, t.TempDir(), 100, 900)
	want := written(t, m.Snapshot)
	m.free = func() int64 { return 0 }
	m.await = func(error) error { return os.ErrClosed }
	check(t, m.Restore(bytes.NewReader(want)))
	wantError(t, m.Commit(nil), os.ErrClosed.Error())
	m.await = func(error) error {
		m.free = ample
		return nil
	}
	check(t, m.Commit(nil))
	if !bytes.Equal(written(t, m.Freeze()), want) {
		t.Error("the restored state differs")
	}
}

// A commit fails with ENOSPC although the host reports ample space, as under a quota. A later, smaller commit must succeed.
func TestFailedWriteIsRetried(t *testing.T) {
	proctest.Long(t)
	dir := t.TempDir()
	if out, err := exec.Command("mount", "-t", "tmpfs", "-o", "size=2m", "connect-test", dir).CombinedOutput(); err != nil {
		t.Skipf("requires root on Linux, to mount a small file system: %v: %s", err, out)
	}
	t.Cleanup(func() { check(t, exec.Command("umount", "-l", dir).Run()) })
	m := openHosted(t, dir, 1000, 900)
	check(t, m.write(func(s *texts) { fill(&s.B, 2000, 900) }))
	if err := m.Commit(nil); !errors.Is(err, diskstate.ErrNoSpace) {
		t.Fatalf("got %v, want ErrNoSpace", err)
	}
	check(t, os.WriteFile(filepath.Join(dir, "log"), make([]byte, 512<<10), 0o600)) // the failed commit holds no space
	check(t, m.write(func(s *texts) { s.B = sm.Map[int, string]{} }))
	check(t, m.write(deleteEveryFourth))
	want := written(t, m.Snapshot)
	check(t, m.Commit(nil))
	if m.reopen(t); !bytes.Equal(written(t, m.Snapshot), want) {
		t.Error("the reopened state differs")
	}
}

func TestOpenFinishesAJournal(t *testing.T) {
	m := openHosted(t, t.TempDir(), 500, 900)
	before := written(t, m.Snapshot)
	check(t, m.write(deleteEveryFourth))
	after := written(t, m.Snapshot)
	var crashes []string
	m.free = func() int64 {
		crashes = append(crashes, t.TempDir())
		check(t, os.CopyFS(crashes[len(crashes)-1], os.DirFS(m.dir)))
		return 1 << 20
	}
	check(t, m.Commit(nil))

	journals := 0
	for i, dir := range crashes {
		restarted := openScripted[texts](t, dir, diskstate.Options{})
		if restarted.LacksSpace() || restarted.UncommittedBytes() != 0 || restarted.GrowthBytes() != 0 {
			t.Errorf("crash %d: the commit is still unfinished", i)
		}
		if got := written(t, restarted.Snapshot); bytes.Equal(got, after) {
			journals++
		} else if !bytes.Equal(got, before) {
			t.Errorf("crash %d: the file holds part of a commit", i)
		}
	}
	if journals == 0 {
		t.Error("no crash has left a journal")
	}
}
