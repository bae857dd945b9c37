package diskstate_test

import (
	"bytes"
	"math/rand/v2"
	"runtime"
	"runtime/debug"
	"slices"
	"testing"
	"weak"

	"github.com/connectraft/connect/internal/state/diskstate"
	"github.com/connectraft/connect/internal/state/txn"
	"github.com/connectraft/connect/internal/test/fulltest"
	sm "github.com/connectraft/connect/statemachine"
)

type document struct {
	Body   []byte
	Counts map[string]int
	Parts  []*part
	Empty  []int
}

type part struct{ Numbers []int }

type documents = single[*document]

func newDocument(size int) *document {
	return &document{Body: make([]byte, size), Counts: map[string]int{}, Parts: []*part{nil, {[]int{0, 0}}}, Empty: []int{}}
}

func evicting(t *testing.T, count int, elem *document) scripted {
	return openScripted[documents](t, filledDir(t, count, elem), diskstate.Options{MayEvict: true})
}

// limitMemory sets a limit that the live heap almost reaches, so that writes evict elements.
func limitMemory(t *testing.T) {
	ballast := make([]byte, 64<<20)
	previous := debug.SetMemoryLimit(int64(liveHeap()) * 4 / 3)
	t.Cleanup(func() {
		debug.SetMemoryLimit(previous)
		runtime.KeepAlive(ballast)
		ballast = nil // t may retain this function, which would raise the limit of the next test
	})
}

func TestWriteEvictsTheElementsThatItHasRead(t *testing.T) {
	fulltest.Only(t)
	for count, size := range map[int]int{400: 32 << 10, 16_000: 3} {
		m := evicting(t, count, newDocument(size))
		for name, read := range map[string]func(*documents){
			"scan": func(s *documents) {
				for range s.M.All() {
				}
			},
			"lookups": func(s *documents) {
				for i := range 2 * count {
					s.M.At(i / 2)
				}
			},
		} {
			t.Run(name, func(t *testing.T) {
				limitMemory(t)
				check(t, m.write(func(s *documents) {
					before := liveHeap()
					read(s)
					if grown := liveHeap() - before; grown > 5<<20 {
						t.Errorf("%d elements of %d bytes: heap growth = %d MiB, want at most 5", count, size, grown>>20)
					}
				}))
			})
		}
	}
}

// modifyLater keeps random parts of elements across evictions, and then modifies them. It returns a checksum of what it has read.
func modifyLater(s *documents, seed uint64) (seen int) {
	r := rand.New(rand.NewPCG(seed, 0))
	var later []func()
	for range 3 {
		for key, d := range s.M.All() {
			body, counts, parts, number := d.Body[5:], d.Counts, d.Parts, &d.Parts[1].Numbers[1]
			seen = 31*seen + int(body[0]) + counts["a"] + *number + len(d.Empty)
			changes := []func(){
				func() { body[0]++ },
				func() { counts["a"]++ },
				func() { *number++ },
				func() { parts[1] = &part{[]int{0, *number}} },
				func() { d.Empty = append(d.Empty, 1) },
				func() { s.M.Set(key, d) },
				func() { s.M.Delete(key) },
			}
			if i := r.IntN(3 * len(changes)); i < len(changes) {
				later = append(later, changes[i])
			}
			if len(later) > 0 && r.IntN(8) == 0 {
				later[r.IntN(len(later))]()
			}
		}
	}
	for _, change := range later {
		change()
	}
	return seen
}

func TestEvictionPreservesInPlaceChanges(t *testing.T) {
	limitMemory(t)
	fill := func(s *documents) {
		for i := range 100 {
			s.M.Set(i, newDocument(32<<10))
		}
	}
	for seed := range uint64(4) {
		memory, disk := inMemory[documents](), openScripted[documents](t, t.TempDir(), diskstate.Options{MayEvict: true})
		state := memory.(interface{ State() any }).State().(*documents)
		fill(state)
		check(t, disk.write(fill))
		check(t, disk.write(func(s *documents) {
			if modifyLater(s, seed) != modifyLater(state, seed) {
				t.Errorf("seed %d: the command has read different values", seed)
			}
		}))
		if !bytes.Equal(written(t, disk.Snapshot), written(t, memory.Snapshot)) {
			t.Errorf("seed %d: the states differ", seed)
		}
		check(t, disk.Close())
	}
}

func TestEvictionKeepsPinsAndAliases(t *testing.T) {
	m := evicting(t, 200, newDocument(32<<10))
	limitMemory(t)
	check(t, m.write(func(s *documents) {
		for key, d := range s.M.All() {
			if key == 51 {
				d.Body = s.M.At(50).Body
			}
		}
		s.M.At(50).Body[0]++
		var kept *document
		s.M.DeleteFunc(func(key int, d *document) bool {
			if key == 52 {
				kept = d
			}
			return false
		})
		kept.Body[0]++
	}))
	check(t, m.read(func(s *documents) {
		for key, d := range s.M.Range(50, 53) {
			if d.Body[0] != 1 {
				t.Errorf("the change of element %d is lost", key)
			}
		}
	}))
}

// Release 0.5 allowed other goroutines to modify elements, and eviction can lose such changes. Weak pointers detect evictions.
func TestElementsAreNotEvictedByDefault(t *testing.T) {
	m := filled(t, 200, newDocument(32<<10))
	limitMemory(t)
	check(t, m.write(func(s *documents) {
		var visited []weak.Pointer[document]
		for _, d := range s.M.All() {
			visited = append(visited, weak.Make(d))
		}
		for key, d := range visited {
			if d.Value() == nil {
				t.Errorf("element %d was evicted", key)
				return
			}
		}
	}))
}

func TestReadInATransactionKeepsNoElements(t *testing.T) {
	type counters struct{ All sm.Map[int, *int] }
	add := sm.Write("add", func(s *counters, _ sm.Meta, key int) (bool, error) {
		if s.All.At(key) == nil {
			s.All.Set(key, new(int))
		}
		*s.All.At(key)++
		return true, nil
	})
	var sums []int
	sum := sm.Read("sum", func(s *counters, _ bool) (bool, error) {
		if first := s.All.At(2); first == s.All.At(2) {
			t.Error("two lookups in a read returned the same pointer, want no caching")
		}
		sums = append(sums, *s.All.At(1)+*s.All.At(2))
		return true, nil
	})
	m := open(t, must(sm.NewMachine(func() *counters { return new(counters) }, add, sum)), t.TempDir(), diskstate.Options{})
	first, second, read := must(add.With(1)).Command, must(add.With(2)).Command, must(sum.With(true)).Command
	must(m.Apply(sm.Meta{Index: 1}, second))

	transaction := txn.Txn{Parts: []txn.Part{{Command: first}, {Command: read, IsRead: true}, {Command: second}}}
	must(m.Apply(sm.Meta{Index: 2}, transaction.Append(nil)))
	must(m.Query(read))
	if !slices.Equal(sums, []int{2, 3}) {
		t.Errorf("the sums in and after the transaction are %v, want 2 and 3", sums)
	}
}
