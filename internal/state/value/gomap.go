package value

import (
	"bytes"
	"errors"
	"reflect"
	"slices"
	"unsafe"

	"github.com/connectraft/connect/internal/system/memory"
)

// A Go map is encoded in the order of its encoded keys, to make the output deterministic. Sorting all entries at once would
// double the map's memory, so a large map in a state is split into key ranges, with one pass over the map per range.
//
// Encoding a key is the expensive part of a pass, because reading a string usually misses the cache. So all passes visit the entries
// in the same order: the first records the range of each entry, and the others encode only their own keys.
const (
	mapRanges = 5
	// mapRangesMax applies if memory is short. For small entries, five ranges need up to 40 % of the map's memory.
	mapRangesMax = 20

	mapSamples = 2048 // maximum number of keys sampled to choose the ranges

	// A map is large if it has this many entries, or this many bytes of elements.
	largeMapEntries = 4096
	largeMapBytes   = 1 << 20

	// mapRange.sort compares whole keys if there are few, or if radixDepthMax digits have not separated them.
	radixEntriesMin = 32
	radixDepthMax   = 16
	radixPrefixMax  = 256 // bounds the search for a common prefix, which is quadratic
)

// mapRange holds copies of the entries of a map whose keys are in one range.
type mapRange struct {
	keys    []byte        // concatenated encoded keys
	elems   reflect.Value // a slice; for a mapCopy, all of its entries
	entries []mapEntry

	// The remaining fields describe the whole map.
	bounds  [][]byte  // the greatest encoded key of each range but the last
	first   mapCursor // at the first entry; each pass advances a copy, because a new iteration would have another order
	rangeOf []uint8   // the range of each entry, in that order; nil if there is one range
}

// mapCursor iterates over a Go map, or over the entries of a mapCopy.
type mapCursor struct {
	reflect.MapIter
	copied reflect.Value // invalid for a Go map
	index  int           // the position of the current entry
}

// newMapCursor returns a cursor at the first entry of v, which must have one.
func newMapCursor(v reflect.Value) (c mapCursor) {
	if v.Kind() == reflect.Slice {
		return mapCursor{copied: v}
	}
	c.Reset(v)
	c.Next()
	return c
}

// advance moves to the next entry, and reports whether there is one.
func (c *mapCursor) advance() bool {
	c.index++
	if c.copied.IsValid() {
		return c.index < c.copied.Len()
	}
	return c.Next()
}

// key returns the address of the current key. It may store the key in the variable scratch.
func (c *mapCursor) key(scratch reflect.Value) unsafe.Pointer {
	if c.copied.IsValid() {
		return address(c.copied.Index(c.index).Field(copiedKey))
	}
	scratch.SetIterKey(&c.MapIter)
	return address(scratch)
}

type mapEntry struct {
	start int    // offset of the key in keys
	size  uint32 // length of the key
	elem  uint32 // index in elems
}

func (r *mapRange) key(e mapEntry) []byte { return r.keys[e.start : e.start+int(e.size)] }

// sort orders entries by key. It is an in-place radix sort (American flag sort), and depth is the level of its recursion.
func (r *mapRange) sort(entries []mapEntry, depth int) {
	if len(entries) < radixEntriesMin || depth == radixDepthMax {
		slices.SortFunc(entries, func(a, b mapEntry) int { return bytes.Compare(r.key(a), r.key(b)) })
		return
	}

	// The digit is the byte after the common prefix. Every key has one, because no CBOR item is a prefix of another.
	prefix := r.key(entries[0])[:min(entries[0].size-1, radixPrefixMax)]
	for _, e := range entries {
		for !bytes.HasPrefix(r.key(e), prefix) {
			prefix = prefix[:len(prefix)-1]
		}
	}
	digits := r.keys[len(prefix):]

	// Each digit has a bucket, whose unfilled part is entries[next[digit]:ends[digit]].
	var next, ends [256]int
	for _, e := range entries {
		ends[digits[e.start]]++
	}
	for digit := 1; digit < len(ends); digit++ {
		next[digit] = ends[digit-1]
		ends[digit] += ends[digit-1]
	}

	start := 0
	for digit, end := range ends {
		for next[digit] < end {
			from, to := next[digit], &next[digits[entries[next[digit]].start]]
			entries[from], entries[*to] = entries[*to], entries[from]
			*to++
		}
		if end-start > 1 {
			r.sort(entries[start:end], depth+1)
		}
		start = end
	}
}

// encodeMap encodes a Go map, or the entries of a mapCopy. It clears those as it writes them, so that the strings that commands have
// replaced become garbage.
func (t *Type) encodeMap(e *encoder, v reflect.Value) {
	count := v.Len()
	e.head(majorMap, uint64(count))
	if count == 0 {
		return
	}
	r := mapRange{first: newMapCursor(v), elems: v}
	capacity, isCopy := count, r.first.copied.IsValid()
	isLarge := count >= largeMapEntries || count > 1 && uint64(count)*uint64(t.elem.size) >= largeMapBytes
	if isLarge && e.w != nil {
		ranges, keyBytes, entryBytes := mapRanges, 0, int64(t.elem.size+unsafe.Sizeof(mapEntry{}))
		if !isCopy && int64(rangeCapacity(count, ranges))*(entryBytes+int64(t.key.size)) > memory.Spare() {
			ranges = mapRangesMax
		}
		r.bounds, keyBytes = t.sampleKeys(e, v, ranges)
		if t.key.hasInlineCustom { // custom marshalers are too expensive to call twice
			r.bounds = nil
		} else {
			capacity = rangeCapacity(count, ranges)
			r.rangeOf = make([]uint8, count)
		}
		if !isCopy { // the reservation of a copy includes its buffers
			bytes := int64(len(r.rangeOf)) + int64(capacity)*(entryBytes+int64(keyBytes))
			memory.SnapshotBuffers.Add(bytes)
			defer memory.SnapshotBuffers.Add(-bytes)
		}
		r.keys = make([]byte, 0, capacity*keyBytes)
	}
	r.entries = make([]mapEntry, 0, capacity)
	if !isCopy {
		r.elems = reflect.MakeSlice(t.elems, capacity, capacity)
	}

	written := 0
	for i := 0; i <= len(r.bounds) && e.err == nil; i++ {
		t.collect(e, &r, i)
		for _, entry := range r.entries {
			e.out = append(e.out, r.key(entry)...)
			elem := r.elems.Index(int(entry.elem))
			t.elem.encode(e, address(elem))
			if isCopy {
				elem.SetZero()
			}
		}
		written += len(r.entries)
	}

	// Package reflect does not document that a copy of an iterator has the same order. If it had another, entries would be missing.
	if written != count {
		e.fail(errors.New("value: a map changed while it was encoded"))
	}
}

// rangeCapacity returns the number of entries to allocate for one range of a large map. The ranges differ in size.
func rangeCapacity(count, ranges int) int { return count / ranges * 7 / 6 }

// sortBytes estimates the memory that encodeMap allocates for a copy of the Go map v.
func (t *Type) sortBytes(v reflect.Value) int64 {
	_, keyBytes := t.sampleKeys(&encoder{isState: true, omitsZeros: true}, v, mapRanges)
	return int64(v.Len()) + int64(rangeCapacity(v.Len(), mapRanges))*(int64(keyBytes)+int64(unsafe.Sizeof(mapEntry{})))
}

// forKeys returns an encoder for map keys. Keys cannot be recursive, so a state's depth limit need not be checked.
func (e *encoder) forKeys(out []byte) encoder {
	keys := encoder{out: out, omitsZeros: e.omitsZeros, isState: e.isState, notes: e.notes, isKey: true}
	keys.field = e.field
	if !e.isState {
		keys.depth = e.depth
	}
	return keys
}

// sampleKeys returns the encoded keys that split a map into roughly equal ranges, and the mean key size. The first keys of an
// iteration are a random sample, because maps iterate in hash order.
func (t *Type) sampleKeys(e *encoder, v reflect.Value, ranges int) (bounds [][]byte, keyBytes int) {
	samples := make([][]byte, min(max(v.Len()/16, ranges), mapSamples))
	key, cursor := reflect.New(t.key.goType).Elem(), newMapCursor(v)
	for ok := true; ok && cursor.index < len(samples); ok = cursor.advance() {
		keys := e.forKeys(nil) // collect reports any error
		t.key.encode(&keys, cursor.key(key))
		samples[cursor.index] = keys.out
		keyBytes += len(keys.out)
	}
	slices.SortFunc(samples, bytes.Compare)
	for i := 1; i < ranges; i++ {
		bounds = append(bounds, samples[i*len(samples)/ranges-1])
	}
	return bounds, keyBytes/len(samples) + 1
}

// collect fills r with the sorted entries of the range with this index. Range 0 must be collected first.
func (t *Type) collect(e *encoder, r *mapRange, index int) {
	keys, key, cursor := e.forKeys(r.keys[:0]), reflect.New(t.key.goType).Elem(), r.first
	r.entries = r.entries[:0]
	for ok := true; ok && keys.err == nil; ok = cursor.advance() {
		if index > 0 && int(r.rangeOf[cursor.index]) != index {
			continue
		}

		start, n := len(keys.out), len(r.entries)
		t.key.encode(&keys, cursor.key(key))
		encoded := keys.out[start:]
		if actual, _ := slices.BinarySearchFunc(r.bounds, encoded, bytes.Compare); actual != index {
			r.rangeOf[cursor.index], keys.out = uint8(actual), keys.out[:start]
			continue
		}

		elem := cursor.index // the elements of a copy stay in place
		if !cursor.copied.IsValid() {
			elem = n
			if n == r.elems.Len() {
				larger := reflect.MakeSlice(t.elems, n+n/2+1, n+n/2+1)
				reflect.Copy(larger, r.elems)
				r.elems = larger
			}
			r.elems.Index(n).SetIterValue(&cursor.MapIter)
		}
		r.entries = append(r.entries, mapEntry{start, uint32(len(encoded)), uint32(elem)})
	}
	r.keys = keys.out
	if keys.err != nil {
		e.fail(keys.err)
		return // the last key may be incomplete
	}

	r.sort(r.entries, 0)
	for i := 1; i < len(r.entries); i++ {
		if bytes.Equal(r.key(r.entries[i-1]), r.key(r.entries[i])) {
			e.fail(errors.New("value: two keys of a map have one encoding"))
		}
	}
}
