package backing

import (
	"bytes"
	"hash/maphash"
	"math/bits"
	"reflect"
	"runtime"
	"runtime/metrics"
	"slices"
	"unsafe"
	"weak"

	"github.com/connectraft/connect/internal/state/tree"
)

// A write may read more elements than fit in memory, and only the garbage collector can determine which of them it can still modify.
// When memory is short, unmodified elements are therefore held only through weak pointers during one collection. The allocations that
// survive stay live, and the next access links them into a newly decoded element. So an eviction does not affect the command, unless
// another of its goroutines modifies an element at the same time. That is why it needs Scope.MayEvict.

const (
	// elementOverhead is the approximate memory that a live element needs beyond its data.
	elementOverhead = 512
	// pressureCheckBytes is the size of the elements that are loaded between two checks of the heap.
	pressureCheckBytes = 1 << 20
	// An eviction starts when the command has loaded loadedMax since the last one, or loadedMin if the live heap exceeds heapMax. All
	// are fractions of the runtime's memory limit.
	loadedMax = 1.0 / 4
	loadedMin = 1.0 / 64
	heapMax   = 0.7
	// tinyPadding is large enough that the runtime does not combine an allocation with others, which it would keep alive.
	tinyPadding = "0123456789abcdef"
)

// keySeed is the seed of the hashes in Map.evicted.
var keySeed = maphash.MakeSeed()

// reference is a copy of the result of value.MapField.References at index. During a collection, target replaces its pointer.
type reference struct {
	index    int
	variable reflect.Value
	target   weak.Pointer[byte]
}

// pointer returns the first word of the variable, which is the address of the data of a pointer, slice or Go map.
func (r reference) pointer() **byte { return (**byte)(unsafe.Pointer(r.variable.UnsafeAddr())) }

// reserve accounts for an element that is about to become live, and evicts others if memory is short. s.mu must be held.
func (s *Scope) reserve(size int) {
	before := s.loadedBytes
	if s.loadedBytes += uint64(size + elementOverhead); s.loadedBytes/pressureCheckBytes == before/pressureCheckBytes {
		return
	}
	s.isLarge = true
	samples := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/gomemlimit:bytes"}}
	metrics.Read(samples)
	heap, limit, allowed := float64(samples[0].Value.Uint64()), float64(samples[1].Value.Uint64()), loadedMax
	if heap > heapMax*limit {
		allowed = loadedMin
	}
	if float64(s.loadedBytes) < allowed*limit {
		return
	}
	s.loadedBytes = 0
	for _, m := range s.pending {
		m.weaken()
	}
	runtime.GC()
	for _, m := range s.pending {
		m.keepReachable()
	}
}

// newElement returns the element for a newly decoded pair. Small commands do not pay for making it evictable.
func (m *Map) newElement(sortKey string, pair any) element {
	if !m.Scope.isLarge {
		return element{pair: pair}
	}
	_, elem := tree.Fields(pair)
	variables, _ := m.Field.References(elem)
	return element{pair: pair, origins: targets(variables), isPinned: m.evicted[maphash.String(keySeed, sortKey)]}
}

// targets returns the addresses that variables refer to. The result is not nil.
func targets(variables []reflect.Value) []*byte {
	addresses := make([]*byte, len(variables))
	for i, v := range variables {
		addresses[i] = *reference{variable: v}.pointer()
	}
	return addresses
}

// weaken replaces unmodified elements by weak references. An element that stays live is tried again with exponential backoff.
func (m *Map) weaken() {
	live := make(map[string]element, len(m.live))
	for sortKey, e := range m.live {
		if e.evictions++; bits.OnesCount32(e.evictions) == 1 {
			sortKey, e = (sortKey + tinyPadding)[:len(sortKey)], m.weakened(sortKey, m.restored(sortKey, e))
		}
		live[sortKey] = e
		delete(m.live, sortKey) // makes room for the references of the next elements
	}
	m.live = live
}

// weakened returns e unchanged if it cannot be evicted.
func (m *Map) weakened(sortKey string, e element) element {
	key, elem := tree.Fields(e.pair)
	variables, ok := m.Field.References(elem)
	if !ok || e.origins == nil || !slices.Equal(targets(variables), e.origins) { // a replaced reference may be shared
		return e
	}
	if encoded, err := m.Field.AppendEntry(m.buffer[:0], key, elem); err != nil || !bytes.Equal(encoded, m.Table.Get(sortKey)) {
		return e
	}
	e.pair, e.origins = nil, nil
	for i, v := range variables {
		if isEmptySlice := v.Kind() == reflect.Slice && v.Cap() == 0; isEmptySlice || v.IsNil() {
			continue
		}
		r := reference{index: i, variable: reflect.New(v.Type()).Elem()}
		r.variable.Set(v)
		r.target, *r.pointer() = weak.Make(*r.pointer()), nil
		e.references = append(e.references, r)
	}
	return e
}

// keepReachable makes the surviving references strong again, and removes the evicted elements that have none.
func (m *Map) keepReachable() {
	if m.evicted == nil {
		m.evicted = map[uint64]bool{}
	}
	for sortKey, e := range m.live {
		e.references = slices.DeleteFunc(e.references, func(r reference) bool {
			*r.pointer() = r.target.Value()
			return *r.pointer() == nil
		})
		if m.live[sortKey] = e; e.pair == nil && len(e.references) == 0 {
			delete(m.live, sortKey)
			m.evicted[maphash.String(keySeed, sortKey)] = true
		}
	}
}

// restored returns e with a pair, which it rebuilds if e was evicted.
func (m *Map) restored(sortKey string, e element) element {
	if e.pair == nil {
		e.pair = m.decode(m.Table.Get(sortKey))
		_, elem := tree.Fields(e.pair)
		variables, _ := m.Field.References(elem)
		for _, r := range e.references {
			variables[r.index].Set(r.variable)
		}
		e.references, e.origins = nil, targets(variables)
	}
	return e
}
