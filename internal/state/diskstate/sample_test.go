package diskstate_test

import (
	"bytes"
	"cmp"
	"fmt"
	"math"
	"reflect"
	"runtime"
	"slices"
	"testing"

	"github.com/connectraft/connect/internal/state/diskstate"
	"github.com/connectraft/connect/internal/state/typed"
	"github.com/connectraft/connect/internal/state/value"
	sm "github.com/connectraft/connect/statemachine"
)

func sampleOf(m typed.Sampler) value.Digest { return m.Sample((*value.Type).Sample) }

func rowsOf(m typed.Sampler, seed uint64, isOnDisk bool) value.Digest {
	return m.Sample(func(t *value.Type, state reflect.Value) value.Digest {
		return t.Rows(state, seed, value.RowsWorkMax, isOnDisk)
	})
}

func wantSameSample(t *testing.T, disk *diskstate.Machine, memory sm.Machine) {
	t.Helper()
	got, want := sampleOf(disk).Sums, sampleOf(typed.As[typed.Sampler](memory)).Sums
	if len(got) == 0 || !slices.Equal(got, want) {
		t.Fatalf("the sample is %v on disk, and %v in memory", got, want)
	}

	onDisk, inMemory := rowsOf(disk, 1, true), rowsOf(typed.As[typed.Sampler](memory), 1, false)
	if len(onDisk.Rows) == 0 || value.RowsDiffer(slices.Concat(onDisk.Rows...), slices.Concat(inMemory.Rows...)) {
		t.Fatal("the rows on disk are missing, or differ from those in memory")
	}
}

// testLargeSample changes each tenth of a Map in turn, and checks that the sample changes each time.
func testLargeSample[K cmp.Ordered](t *testing.T, keyOf func(int) K) {
	const count, step = 3000, 300
	type state struct{ M sm.Map[K, int] }
	m := openScripted[state](t, t.TempDir(), diskstate.Options{})
	set := func(from, to, elem int) {
		check(t, m.write(func(s *state) {
			for i := from; i < to; i++ {
				s.M.Set(keyOf(i), elem)
			}
		}))
	}
	set(0, count, 0)
	check(t, m.Commit(nil))
	for from := 0; from < count; from += step {
		before := sampleOf(m)
		if set(from, from+step, 1); !before.Partial || slices.Equal(before.Sums, sampleOf(m).Sums) {
			t.Errorf("sample %+v does not cover the changes starting at key %v", before, keyOf(from))
		}
	}
	memory := inMemory[state]()
	check(t, memory.Restore(bytes.NewReader(written(t, m.Snapshot))))
	wantSameSample(t, m.Machine, memory)
}

func TestSampleSpansALargeMap(t *testing.T) {
	testLargeSample(t, func(i int) int64 { return int64(i-1500) * (math.MaxInt64 / 1500) })
	testLargeSample(t, func(i int) uint16 { return uint16(i) })
	testLargeSample(t, func(i int) sm.Key { return sm.Key(fmt.Sprint("a/long/common/prefix/\xff", i)) })
}

func TestSampleOfLargeElementsIsBounded(t *testing.T) {
	var nested sm.Map[int, []byte]
	nested.Set(0, make([]byte, 128<<10))
	m := filled(t, 128, nested)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	sample := sampleOf(m)
	runtime.ReadMemStats(&after)
	if allocated := after.TotalAlloc - before.TotalAlloc; len(sample.Sums) == 0 || allocated > 8<<20 {
		t.Errorf("Sample() = %+v and allocated %d MiB, want checksums and at most 8 MiB", sample, allocated>>20)
	}
}

func TestSampleOfAnUndecodableElementDoesNotStopTheMachine(t *testing.T) {
	dir := t.TempDir()
	update(t, dir, func(s *single[int]) {
		s.M.Set(0, 0)
		s.M.Set(1, 1000)
	})
	m := openScripted[single[int8]](t, dir, diskstate.Options{})
	if sample := sampleOf(m); len(sample.Sums) > 0 {
		t.Errorf("Sample() = %+v, want no checksums", sample)
	}
	check(t, m.write(func(s *single[int8]) { s.M.Set(1, 1) }))
}

// Rows on disk are selected by key, and in memory by position. They have the same checksums, and other seeds select other rows.
func TestRowsSpanALargeMap(t *testing.T) {
	const count, seeds = 5000, 40
	type state struct{ M sm.Map[string, []int] }
	m, memory := openScripted[state](t, t.TempDir(), diskstate.Options{}), inMemory[state]()
	set := func(i, elem int) { check(t, m.write(func(s *state) { s.M.Set(fmt.Sprint("row ", i), []int{elem}) })) }
	check(t, m.write(func(s *state) {
		for i := range count {
			s.M.Set(fmt.Sprint("row ", i), []int{i})
		}
	}))
	check(t, m.Commit(nil))
	check(t, memory.Restore(bytes.NewReader(written(t, m.Snapshot))))

	var correct []byte
	for seed := range uint64(seeds) {
		correct = append(correct, rowsOf(typed.As[typed.Sampler](memory), seed, false).Rows[0]...)
	}
	differs := func(seeds uint64) bool {
		for seed := range seeds {
			if value.RowsDiffer(correct, rowsOf(m, seed, true).Rows[0]) {
				return true
			}
		}
		return false
	}
	if differs(3) {
		t.Fatal("equal states have different rows on disk and in memory")
	}
	for _, i := range []int{0, 1234, 3333, 4999} {
		if set(i, -1); !differs(seeds) {
			t.Errorf("%d samples do not cover row %d", seeds, i)
		}
		set(i, i)
	}
}

func TestRowsOfLargeElementsAreBounded(t *testing.T) {
	m := filled(t, 128, make([]byte, 256<<10))
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	rows := rowsOf(m, 1, true)
	runtime.ReadMemStats(&after)
	if allocated := after.TotalAlloc - before.TotalAlloc; len(rows.Rows) == 0 || allocated > 20<<20 {
		t.Errorf("Rows returned %d fields and allocated %d MiB, want checksums and at most 20 MiB", len(rows.Rows), allocated>>20)
	}
}
