package value

import (
	"bytes"
	"errors"
	"reflect"
	"slices"

	"github.com/connectraft/connect/internal/system/memory"
)

// A Go map is encoded in the order of its encoded keys, to make the output deterministic (mapsort.go).
// Sorting needs a copy of the entries, which would double the map's memory. So a large map in a state
// is split into key ranges. A first pass over the map records the range of each entry, and one more
// pass for each range, in the same order, copies its entries.
const (
	mapRanges = 5
	// mapRangesMax applies if memory is short.
	mapRangesMax = 20

	mapSamples = 2048 // maximum number of keys sampled to choose the ranges

	// A map is large if it has this many entries, or this many bytes of elements.
	largeMapEntries = 4096
	largeMapBytes   = 1 << 20
)

// encodeMap encodes a Go map.
func (t *Type) encodeMap(e *encoder, v reflect.Value) {
	count := v.Len()
	e.head(majorMap, uint64(count))
	if count == 0 {
		return
	}

	keyBytes := 8 // a guess, unless the keys are sampled
	isLarge := count >= largeMapEntries || count > 1 && uint64(count)*uint64(t.elem.size) >= largeMapBytes
	if isLarge && e.w != nil {
		if !t.key.hasInlineCustom { // custom marshalers are too expensive to call repeatedly
			t.encodeByRanges(e, v)
			return
		}
		_, keyBytes = t.sampleKeys(e, v, 1)
		const offsetBytes = 8
		bytes := int64(count) * (int64(t.elem.size) + int64(keyBytes) + offsetBytes + sortItemBytes)
		memory.SnapshotBuffers.Add(bytes)
		defer memory.SnapshotBuffers.Add(-bytes)
	}

	s := t.newSorter(e, reflect.MakeSlice(t.elems, count, count), 0)
	s.keys.out, s.offsets = make([]byte, 0, count*keyBytes), make([]int, count+1)
	key, iter := reflect.New(t.key.goType).Elem(), v.MapRange()
	for i := 0; iter.Next(); i++ {
		key.SetIterKey(iter)
		t.key.encode(&s.keys, address(key))
		s.offsets[i+1] = len(s.keys.out)
		s.entries.Index(i).SetIterValue(iter)
	}
	s.sort(s.items, 0)
	s.write(e, s.items)
}

// encodeByRanges encodes the entries of a large Go map.
func (t *Type) encodeByRanges(e *encoder, v reflect.Value) {
	entry, ranges := t.entryType(), mapRanges
	entryBytes := int64(entry.Size()) + sortItemBytes
	if int64(v.Len()/ranges)*entryBytes > memory.Spare() {
		ranges = mapRangesMax
	}

	// Each pass advances a copy of this iterator, because a new iteration would have another order.
	first := *v.MapRange()
	first.Next()
	bounds, _ := t.sampleKeys(e, v, ranges)
	rangeOf, sizes := t.assignRanges(e, first, v.Len(), bounds)

	capacity := slices.Max(sizes)
	bytes := int64(len(rangeOf)) + int64(capacity)*entryBytes
	memory.SnapshotBuffers.Add(bytes)
	defer memory.SnapshotBuffers.Add(-bytes)
	entries := reflect.MakeSlice(reflect.SliceOf(entry), capacity, capacity)
	s := t.newSorter(e, entries, entry.Field(copiedKey).Offset)

	for index := 0; index < ranges && e.err == nil; index++ {
		iter, items := first, s.items[:0]
		for _, actual := range rangeOf {
			if int(actual) == index {
				setEntry(entries.Index(len(items)), &iter)
				items = append(items, sortItem(len(items)))
			}
			iter.Next()
		}
		s.sort(items, 0)

		// Package reflect does not document that a copy of an iterator has the same order. If it had
		// another, entries would be outside their range.
		isOutside := func(i int) bool { return bounds.rangeOf(s.key(items[i], 0)) != index }
		if len(items) > 0 && (isOutside(0) || isOutside(len(items)-1)) {
			s.keys.fail(errors.New("value: a map changed while it was encoded"))
		}
		s.write(e, items)
	}
}

// rangeBounds holds the greatest encoded key of each range but the last.
type rangeBounds [][]byte

func (b rangeBounds) rangeOf(key []byte) int {
	index, _ := slices.BinarySearchFunc(b, key, bytes.Compare)
	return index
}

// assignRanges returns the range of each of the count entries from iter on, and the size of each range.
// Keys without custom marshalers cannot fail to encode.
func (t *Type) assignRanges(
	e *encoder, iter reflect.MapIter, count int, bounds rangeBounds,
) (rangeOf []uint8, sizes []int) {
	rangeOf, sizes = make([]uint8, count), make([]int, len(bounds)+1)
	keys := reflect.MakeSlice(reflect.SliceOf(t.key.goType), prefetchBatch, prefetchBatch)
	s := t.newSorter(e, keys, 0) // it only encodes them
	for batch := range slices.Chunk(rangeOf, prefetchBatch) {
		for i := range batch {
			keys.Index(i).SetIterKey(&iter)
			iter.Next()
		}

		s.prefetch(s.items, t.key, 0)
		for i := range batch {
			batch[i] = uint8(bounds.rangeOf(s.key(s.items[i], 0)))
			sizes[batch[i]]++
		}
	}
	return rangeOf, sizes
}

// forKeys returns an encoder for map keys. Keys cannot be recursive, so a state's depth limit need not be checked.
func (e *encoder) forKeys() encoder {
	keys := encoder{omitsZeros: e.omitsZeros, isState: e.isState, notes: e.notes, isKey: true}
	keys.field = e.field
	if !e.isState {
		keys.depth = e.depth
	}
	return keys
}

// sampleKeys returns the encoded keys that split a map into roughly equal ranges, and the mean key size. The first keys of an
// iteration are a random sample, because maps iterate in hash order.
func (t *Type) sampleKeys(e *encoder, v reflect.Value, ranges int) (bounds rangeBounds, keyBytes int) {
	samples := make([][]byte, min(max(v.Len()/16, ranges), v.Len(), mapSamples))
	key, iter := reflect.New(t.key.goType).Elem(), v.MapRange()
	for i := 0; i < len(samples) && iter.Next(); i++ {
		keys := e.forKeys() // the caller encodes every key again, and reports any error
		key.SetIterKey(iter)
		t.key.encode(&keys, address(key))
		samples[i] = keys.out
		keyBytes += len(keys.out)
	}
	slices.SortFunc(samples, bytes.Compare)
	for i := 1; i < ranges; i++ {
		bounds = append(bounds, samples[(i*len(samples)-1)/ranges])
	}
	return bounds, keyBytes/len(samples) + 1
}
