package diskstate_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"iter"
	"log/slog"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"runtime"
	"strings"
	"testing"

	"go.etcd.io/bbolt"

	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/state/adapter"
	"github.com/connectraft/connect/internal/state/boltfile"
	"github.com/connectraft/connect/internal/state/diskstate"
	"github.com/connectraft/connect/internal/state/typed"
	"github.com/connectraft/connect/internal/state/value"
	"github.com/connectraft/connect/internal/system/errcode"
	"github.com/connectraft/connect/internal/test/fulltest"
	sm "github.com/connectraft/connect/statemachine"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantError(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Fatalf("got %v, want an error with %q", err, text)
	}
}

func written(t *testing.T, write func(io.Writer) error) []byte {
	t.Helper()
	var b bytes.Buffer
	check(t, write(&b))
	return b.Bytes()
}

func open(t testing.TB, inner sm.Machine, dir string, o diskstate.Options) *diskstate.Machine {
	t.Helper()
	o.NoSync = true
	m := must(diskstate.New(inner, o))
	t.Cleanup(func() { check(t, m.Close()) })
	_, err := m.Open(dir)
	check(t, err)
	return m
}

// scripted is an open machine whose commands run any func(*S), where S is the type argument of openScripted. The type is
// not generic, because all the promoted methods of Machine would then be compiled for each S.
type scripted struct {
	*diskstate.Machine
	write, read func(script any) error
}

func openScripted[S any](t testing.TB, dir string, o diskstate.Options) scripted {
	t.Helper()
	var script func(*S)
	write := sm.Write("write", func(s *S, _ sm.Meta, _ bool) (bool, error) { script(s); return true, nil })
	read := sm.Read("read", func(s *S, _ bool) (bool, error) { script(s); return true, nil })
	m := scripted{Machine: open(t, must(sm.NewMachine(func() *S { return new(S) }, write, read)), dir, o)}
	m.write = func(f any) error {
		script = f.(func(*S))
		_, err := m.Apply(sm.Meta{Index: 1}, must(write.With(true)).Command)
		return err
	}
	m.read = func(f any) error {
		script = f.(func(*S))
		_, err := m.Query(must(read.With(true)).Command)
		return err
	}
	return m
}

// update opens a state, applies one write, commits and closes. It returns a snapshot.
func update[S any](t *testing.T, dir string, write func(*S)) []byte {
	t.Helper()
	m := openScripted[S](t, dir, diskstate.Options{})
	check(t, m.write(write))
	check(t, m.Commit([]sm.Record{{Key: []byte("at"), Value: []byte("in a record")}}))
	snapshot := written(t, m.Snapshot)
	check(t, m.Close())
	return snapshot
}

func inMemory[S any]() sm.Machine {
	return must(sm.NewMachine(func() *S { return new(S) }, sm.Read("read", func(*S, bool) (bool, error) { return true, nil })))
}

func openError[S any](dir string, o diskstate.Options) error {
	m := must(diskstate.New(inMemory[S](), o))
	_, err := m.Open(dir)
	return errors.Join(err, m.Close())
}

type texts struct {
	Title string
	A, B  sm.Map[int, string]
}

// ascending and descending are two versions of an enum that is stored by name.
type (
	ascending  uint8
	descending uint8
)

func (e ascending) MarshalText() ([]byte, error)  { return []byte{"abc"[e]}, nil }
func (e descending) MarshalText() ([]byte, error) { return []byte{"acb"[e]}, nil }
func (e *ascending) UnmarshalText(b []byte) error {
	*e = ascending(strings.Index("abc", string(b)))
	return nil
}
func (e *descending) UnmarshalText(b []byte) error {
	*e = descending(strings.Index("acb", string(b)))
	return nil
}

func TestOpenWithChangedTypeMatchesRestore(t *testing.T) {
	type before struct {
		Widened sm.Map[uint8, struct{ A int }]
		ToGo    sm.Map[int, int]
		FromGo  map[int]int
		ToSlice [1]sm.Map[int, int]
		Enum    sm.Map[ascending, int]
	}
	type after struct {
		Widened sm.Map[int64, struct{ A, B int }]
		ToGo    map[int]int
		FromGo  sm.Map[int, int]
		ToSlice []sm.Map[int, int]
		Enum    sm.Map[descending, int]
		Added   sm.Map[int, int]
	}
	dir, memory := t.TempDir(), inMemory[after]()
	check(t, memory.Restore(bytes.NewReader(update(t, dir, func(s *before) {
		s.FromGo = map[int]int{-1: 1, 2: 3}
		for i := range 3 {
			s.Widened.Set(uint8(100*i), struct{ A int }{i})
			s.ToGo.Set(-i, i)
			s.ToSlice[0].Set(i, i)
			s.Enum.Set(ascending(i), i)
		}
	}))))
	for range 2 {
		got := update(t, dir, func(s *after) {
			if s.Widened.At(200).A != 2 || s.Enum.At(1) != 2 {
				t.Error("a lookup missed an entry")
			}
		})
		if want := written(t, memory.Snapshot); !bytes.Equal(got, want) {
			t.Fatalf("got %x, want %x", got, want)
		}
	}
}

func TestRollbackSkipsOnlyAnUnsetMap(t *testing.T) {
	type older struct {
		Title string
		A     sm.Map[int, string]
	}
	dir := t.TempDir()
	o := diskstate.Options{Dropped: must(value.Of(reflect.TypeFor[texts]())).Initial(reflect.ValueOf(new(texts)).Elem())}
	snapshot := update(t, dir, func(s *texts) { s.A.Set(1, "a") })
	check(t, openError[older](dir, o))
	check(t, openScripted[older](t, t.TempDir(), o).Restore(bytes.NewReader(snapshot)))

	update(t, dir, func(s *texts) { s.B.Set(1, "b") })
	err := openError[older](dir, o)
	wantError(t, err, "run the version that wrote it")
	if errors.Is(err, sm.ErrCorrupt) {
		t.Error("Open returned ErrCorrupt, so the node would discard an intact state")
	}
}

func TestCopiedMapGetsItsOwnTableAndUnusedTablesAreDeleted(t *testing.T) {
	dir := t.TempDir()
	update(t, dir, func(s *texts) { s.A.Set(1, "a"); s.B.Set(2, "b") })
	update(t, dir, func(s *texts) { s.B = s.A })
	update(t, dir, func(s *texts) {
		s.A.Delete(1)
		if s.B.At(1) != "a" || s.B.Len() != 1 {
			t.Error("the copy has changed")
		}
	})
	buckets := 0
	check(t, boltfile.View(filepath.Join(dir, boltfile.MapsFile), func(tx *bbolt.Tx) error {
		return tx.ForEach(func([]byte, *bbolt.Bucket) error { buckets++; return nil })
	}))
	if buckets != 5 {
		t.Errorf("%d buckets, want the root, the records, the digests and two tables", buckets)
	}
}

// corrupted returns a state in which corrupt has modified the page that contains text.
func corrupted(t *testing.T, text string, corrupt func(page []byte, at int)) (dir string) {
	dir = t.TempDir()
	update(t, dir, func(s *texts) {
		for i := range 1000 {
			s.A.Set(i, "intact"+padding)
		}
		s.Title = "in the root"
		s.A.Set(500, "in an entry")
	})
	path := filepath.Join(dir, boltfile.MapsFile)
	file := must(os.ReadFile(path))
	at := bytes.Index(file, []byte(text))
	corrupt(file[at-at%4096:][:4096], at%4096)
	check(t, os.WriteFile(path, file, 0o600))
	return dir
}

func TestCorruptionStopsTheMachineAndFailsTheNextOpen(t *testing.T) {
	isCorrupt := sm.ErrCorrupt.Error()
	flipBit := func(page []byte, at int) { page[at] ^= 1 }
	for _, corrupt := range []func([]byte, int){flipBit, func(page []byte, _ int) { clear(page) }} {
		dir := corrupted(t, "in an entry", corrupt)
		m := openScripted[texts](t, dir, diskstate.Options{}) // succeeds, because it does not read the entire Map
		wantError(t, m.read(func(s *texts) {
			defer func() { _ = recover() }()
			s.A.At(500)
		}), isCorrupt)
		wantError(t, m.write(func(*texts) {}), isCorrupt)
		wantError(t, m.Commit(nil), isCorrupt)
		check(t, m.Close())
		wantError(t, openError[texts](dir, diskstate.Options{}), isCorrupt)
	}
	for _, text := range []string{"in the root", "in a record"} {
		wantError(t, openError[texts](corrupted(t, text, flipBit), diskstate.Options{}), isCorrupt)
	}

	const countOffset = 10 // in the header of a page
	m := openScripted[texts](t, corrupted(t, "in an entry", func(page []byte, _ int) { page[countOffset]-- }), diskstate.Options{})
	wantError(t, m.Freeze()(io.Discard), isCorrupt)
	wantError(t, m.write(func(*texts) {}), isCorrupt)
}

func TestValueThatCannotBeEncodedNamesItsField(t *testing.T) {
	type state struct {
		Grades sm.Map[int, ascending]
		Best   ascending
	}
	m := openScripted[state](t, t.TempDir(), diskstate.Options{})
	check(t, m.write(func(s *state) { s.Best = 9 }))
	wantError(t, m.Commit(nil), "state.Best")
	wantError(t, m.write(func(s *state) { s.Grades.Set(1, 9) }), "state.Grades")
}

func TestLargeFieldsOutsideMapsWarnOnce(t *testing.T) {
	var log strings.Builder
	m := openScripted[texts](t, t.TempDir(), diskstate.Options{Logger: slog.New(slog.NewTextHandler(&log, nil))})
	check(t, m.write(func(s *texts) { s.Title = strings.Repeat("x", 1<<20) }))
	check(t, errors.Join(m.Commit(nil), m.Commit(nil)))
	if strings.Count(log.String(), "fields outside Maps stay in memory") != 1 {
		t.Errorf("log = %q, want one warning about fields outside Maps", log.String())
	}
}

func TestLargeFieldWarningLastsAsLongAsItsCause(t *testing.T) {
	type state struct {
		Title string
		Rows  sm.Map[int, string]
		Names map[string]int
		Notes []string
	}
	dir, large := t.TempDir(), strings.Repeat("x", 1<<20)
	m := openScripted[state](t, dir, diskstate.Options{})
	commit := func(write func(*state)) { check(t, errors.Join(m.write(write), m.Commit(nil))) }
	want := func(field string) {
		t.Helper()
		if got := m.LargeFieldWarning().Text; (got == "") != (field == "") || !strings.Contains(got, field) {
			t.Errorf("the warning is %q, want one for the field %q", got, field)
		}
	}

	commit(func(s *state) { s.Title, s.Notes = "small", []string{"small"}; s.Rows.Set(1, large+large) })
	want("")
	commit(func(s *state) { s.Names = map[string]int{large: 1} })
	want("state.Names")

	check(t, m.Close())
	m = openScripted[state](t, dir, diskstate.Options{})
	want("state.Names")
	commit(func(s *state) { clear(s.Names) })
	want("")
}

func TestNoDigest(t *testing.T) {
	m := openScripted[texts](t, t.TempDir(), diskstate.Options{})
	if d := typed.As[interface{ Digest() value.Digest }](m.Unwrap()).Digest(); len(d.Sums) > 0 {
		t.Errorf("Digest() = %v, want no checksums, because they would differ from those of an in-memory replica", d)
	}
}

func TestStateOfPackageBoltIsRejected(t *testing.T) {
	dir := t.TempDir()
	check(t, os.WriteFile(filepath.Join(dir, boltfile.BucketsFile), nil, 0o600))
	wantError(t, openError[texts](dir, diskstate.Options{}), "cannot switch")
}

func liveHeap() int {
	runtime.GC()
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int(stats.HeapAlloc)
}

// heapSampler records the peak of the live heap while a stream is read.
type heapSampler struct {
	io.Reader
	reads, peak int
}

func (s *heapSampler) Read(p []byte) (int, error) {
	if s.reads++; s.reads%64 == 0 {
		s.peak = max(s.peak, liveHeap())
	}
	return s.Reader.Read(p)
}

func TestMemoryIsIndependentOfTheStateSize(t *testing.T) {
	fulltest.Only(t)
	const commands, entries, entryBytes = 8, 4 << 10, 2 << 10 // 64 MiB
	before, dir := liveHeap(), t.TempDir()
	source, target := openScripted[texts](t, t.TempDir(), diskstate.Options{}), openScripted[texts](t, dir, diskstate.Options{})
	for range commands {
		check(t, source.write(func(s *texts) {
			for range entries {
				s.A.Set(s.A.Len(), strings.Repeat("x", entryBytes))
			}
		}))
		if n := apply.New(adapter.New(source.Machine)).Uncommitted(); n < 2000 {
			t.Fatalf("Uncommitted() = %d after 8 MiB of changes, want at least 2000 to trigger a commit", n)
		}
		check(t, source.Commit(nil))
	}
	r, w := io.Pipe()
	write, sampler := source.Freeze(), &heapSampler{Reader: r}
	check(t, errors.Join(source.write(func(s *texts) { s.A.Delete(0) }), source.Commit(nil)))
	go func() { _ = w.CloseWithError(write(w)) }()
	check(t, errors.Join(target.Restore(sampler), r.Close()))
	check(t, target.read(func(s *texts) {
		if s.A.Len() != commands*entries {
			t.Errorf("restored %d entries, want 32768", s.A.Len())
		}
	}))
	if grown := sampler.peak - before; grown > 32<<20 {
		t.Errorf("heap growth = %d MiB, want at most 32", grown>>20)
	}

	check(t, target.Close())
	check(t, diskstate.ReadCommit(dir, func(*diskstate.Commit) error { return errors.New("an uncommitted restore is visible") }))
}

type single[V any] struct{ M sm.Map[int, V] }

// filled returns a state with n committed elements.
func filled[V any](t *testing.T, n int, elem V) scripted {
	return openScripted[single[V]](t, filledDir(t, n, elem), diskstate.Options{})
}

func filledDir[V any](t *testing.T, n int, elem V) string {
	dir := t.TempDir()
	update(t, dir, func(s *single[V]) {
		for i := range n {
			s.M.Set(i, elem)
		}
	})
	return dir
}

func TestDeleteFuncDoesNotRetainElements(t *testing.T) {
	m := filled(t, 512, make([]byte, 16<<10))
	check(t, m.write(func(s *single[[]byte]) {
		before := liveHeap()
		s.M.DeleteFunc(func(key int, _ []byte) bool {
			if key == 511 && liveHeap()-before > 2<<20 {
				t.Error("the visited elements are still in memory")
			}
			return key%2 == 0
		})
	}))
}

func TestCountAndDeletionOfARangeDoNotRetainElements(t *testing.T) {
	m := filled(t, 512, make([]byte, 16<<10))
	check(t, m.write(func(s *single[[]byte]) {
		before := liveHeap()
		counted, deleted := s.M.CountFrom(0), s.M.DeleteFrom(256)
		if grown := liveHeap() - before; counted != 512 || deleted != 256 || grown > 2<<20 {
			t.Errorf("counted %d and deleted %d elements, and retained %d bytes", counted, deleted, grown)
		}
	}))
}

func TestDeleteFuncPreservesInPlaceChanges(t *testing.T) {
	m := filled(t, 8, []int{0})
	check(t, m.write(func(s *single[[]int]) {
		for key, elem := range s.M.All() {
			if key == 1 { // this element is in use, and the loop has prefetched the next ones
				s.M.DeleteFunc(func(_ int, elem []int) bool { elem[0]++; return false })
			}
			elem[0]++
		}
	}))
	check(t, m.read(func(s *single[[]int]) {
		for key, elem := range s.M.All() {
			if elem[0] != 2 {
				t.Errorf("element %d is %v, want 2", key, elem)
			}
		}
	}))
}

// Reading a committed entry allocates, so allocations count the tombstones that a scan crosses.
func TestQueuesDoNotRescanTombstones(t *testing.T) {
	check(t, filled(t, 2000, 0).write(func(s *single[int]) {
		allocations := testing.AllocsPerRun(400, func() {
			for _, queue := range []iter.Seq2[int, int]{s.M.All(), s.M.From(1000), s.M.Backward()} {
				for key := range queue {
					s.M.Delete(key)
					break
				}
			}
		})
		if allocations > 200 {
			t.Errorf("%v allocations to remove three elements, want at most 200", allocations)
		}
	}))
}

func TestScansFindKeysThatAreSetBetweenTombstones(t *testing.T) {
	m, r := openScripted[single[int]](t, t.TempDir(), diskstate.Options{}), rand.New(rand.NewPCG(1, 2))
	var memory sm.Map[int, int]
	for range 50 {
		check(t, m.write(func(s *single[int]) {
			for range 200 {
				key := r.IntN(24)
				if r.IntN(3) == 0 {
					s.M.Set(key, 0)
					memory.Set(key, 0)
				} else {
					s.M.Delete(key)
					memory.Delete(key)
				}
				got, want := s.M.From(key), memory.From(key)
				if r.IntN(2) == 0 {
					got, want = s.M.RangeBackward(0, key), memory.RangeBackward(0, key)
				}
				if got, want := maps.Collect(got), maps.Collect(want); !maps.Equal(got, want) {
					t.Fatalf("got %v, want %v", got, want)
				}
			}
		}))
		check(t, m.Commit(nil))
	}
}

func TestUndecodableElementIsAnIncompatibleBinary(t *testing.T) {
	dir := t.TempDir()
	update(t, dir, func(s *single[string]) { s.M.Set(1, "a") })
	if err := openError[single[int]](dir, diskstate.Options{}); errcode.Of(err) != errcode.IncompatibleBinary {
		t.Errorf("code = %q for %v, want IncompatibleBinary", errcode.Of(err), err)
	}
}

func TestElementHasTheDepthLimitOfASnapshot(t *testing.T) {
	type nested []nested
	var deepest nested
	for range 100_000 - 3 { // the state, the Map and the innermost slice also count
		deepest = nested{deepest}
	}
	m := filled(t, 1, deepest)
	wantError(t, m.write(func(s *single[nested]) { s.M.Set(0, nested{deepest}) }), "nested deeper")
}

type marshaledMap struct{ m sm.Map[int, int] }

func (w marshaledMap) MarshalBinary() ([]byte, error)  { return json.Marshal(w.m) }
func (w *marshaledMap) UnmarshalBinary(b []byte) error { return json.Unmarshal(b, &w.m) }

func TestMapMovedIntoAMarshalerKeepsItsEntries(t *testing.T) {
	type state struct {
		Current sm.Map[int, int]
		Old     marshaledMap
	}
	m := openScripted[state](t, t.TempDir(), diskstate.Options{})
	check(t, errors.Join(m.write(func(s *state) { s.Current.Set(1, 5) }), m.Commit(nil)))
	check(t, errors.Join(m.write(func(s *state) { s.Old.m, s.Current = s.Current, s.Old.m }), m.Commit(nil)))
	check(t, m.read(func(s *state) {
		if s.Old.m.At(1) != 5 {
			t.Error("the entry is lost")
		}
	}))
}
