package value

import (
	"bytes"
	"errors"
	"reflect"
	"slices"
)

// A Go map is encoded in the order of its encoded keys, to make the output deterministic. Sorting all entries at once would
// double the map's memory, so a large map in a state is split into key ranges, with one pass over the map per range.
const (
	mapRanges  = 4
	mapSamples = 2048 // maximum number of keys sampled to choose the ranges

	// A map is large if it has this many entries, or this many bytes of elements.
	largeMapEntries = 4096
	largeMapBytes   = 1 << 20
)

// mapRange holds copies of the entries of a map whose keys are in one range.
type mapRange struct {
	keys    []byte        // concatenated encoded keys
	elems   reflect.Value // a slice
	entries []mapEntry
}

type mapEntry struct {
	start int    // offset of the key in keys
	size  uint32 // length of the key
	elem  uint32 // index in elems
}

func (r *mapRange) key(e mapEntry) []byte { return r.keys[e.start : e.start+int(e.size)] }

func (t *Type) encodeMap(e *encoder, v reflect.Value) {
	count := v.Len()
	e.head(majorMap, uint64(count))
	if count == 0 {
		return
	}
	var r mapRange
	var bounds [][]byte
	capacity := count
	isLarge := count >= largeMapEntries || count >= mapRanges && uint64(count)*uint64(t.elem.size) >= largeMapBytes
	if isLarge && e.w != nil {
		var keyBytes int
		bounds, keyBytes = t.sampleKeys(e, v)
		if t.key.hasInlineCustom { // custom marshalers are too expensive to call in every pass
			bounds = nil
		} else {
			capacity = count / mapRanges * 9 / 8 // the ranges differ in size
		}
		r.keys = make([]byte, 0, capacity*keyBytes)
	}
	r.entries, r.elems = make([]mapEntry, 0, capacity), reflect.MakeSlice(t.elems, capacity, capacity)
	var from []byte
	for i := 0; i <= len(bounds) && e.err == nil; i++ {
		var to []byte
		if i < len(bounds) {
			to = bounds[i]
		}
		t.collect(e, v, &r, from, to)
		for _, entry := range r.entries {
			e.out = append(e.out, r.key(entry)...)
			t.elem.encode(e, address(r.elems.Index(int(entry.elem))))
		}
		from = to
	}
}

// forKeys returns an encoder for map keys. Keys cannot be recursive, so a state's depth limit need not be checked.
func (e *encoder) forKeys(out []byte) encoder {
	keys := encoder{out: out, omitsZeros: e.omitsZeros, isState: e.isState, isKey: true}
	if !e.isState {
		keys.depth = e.depth
	}
	return keys
}

// sampleKeys returns the encoded keys that split a map into roughly equal ranges, and the mean key size. The first keys of an
// iteration are a random sample, because maps iterate in hash order.
func (t *Type) sampleKeys(e *encoder, v reflect.Value) (bounds [][]byte, keyBytes int) {
	samples := make([][]byte, min(max(v.Len()/16, mapRanges), mapSamples))
	key, iter := reflect.New(t.key.goType).Elem(), v.MapRange()
	for i := 0; i < len(samples) && iter.Next(); i++ {
		key.SetIterKey(iter)
		keys := e.forKeys(nil) // collect reports any error
		t.key.encode(&keys, address(key))
		samples[i] = keys.out
		keyBytes += len(keys.out)
	}
	slices.SortFunc(samples, bytes.Compare)
	for i := 1; i < mapRanges; i++ {
		bounds = append(bounds, samples[i*len(samples)/mapRanges])
	}
	return bounds, keyBytes/len(samples) + 1
}

// collect fills r with the sorted entries whose encoded keys are in [from, to). A nil bound is unbounded.
func (t *Type) collect(e *encoder, v reflect.Value, r *mapRange, from, to []byte) {
	keys, key := e.forKeys(r.keys[:0]), reflect.New(t.key.goType).Elem()
	r.entries = r.entries[:0]
	for iter, at := v.MapRange(), address(key); iter.Next() && keys.err == nil; {
		key.SetIterKey(iter)
		start, n := len(keys.out), len(r.entries)
		t.key.encode(&keys, at)
		encoded := keys.out[start:]
		if to != nil && bytes.Compare(encoded, to) >= 0 || bytes.Compare(encoded, from) < 0 {
			keys.out = keys.out[:start]
			continue
		}
		if n == r.elems.Len() {
			larger := reflect.MakeSlice(t.elems, n+n/2+1, n+n/2+1)
			reflect.Copy(larger, r.elems)
			r.elems = larger
		}
		r.elems.Index(n).SetIterValue(iter)
		r.entries = append(r.entries, mapEntry{start, uint32(len(encoded)), uint32(n)})
	}
	r.keys = keys.out
	if keys.err != nil {
		e.fail(keys.err)
	}
	slices.SortFunc(r.entries, func(a, b mapEntry) int { return bytes.Compare(r.key(a), r.key(b)) })
	for i := 1; i < len(r.entries); i++ {
		if bytes.Equal(r.key(r.entries[i-1]), r.key(r.entries[i])) {
			e.fail(errors.New("value: two keys of a map have one encoding"))
		}
	}
}
