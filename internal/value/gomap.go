package value

import (
	"bytes"
	"errors"
	"reflect"
	"slices"
)

// A Go map is written in the order of its encoded keys, so that equal maps are written alike. To sort all entries at once takes
// about as much memory as the map. So a large map in a state is divided into ranges of keys, with one pass over the map for each.
const (
	mapRanges  = 4
	mapSamples = 2048 // keys from which the ranges are estimated, at most

	// A map is large if it has this many entries, or this many bytes of elements.
	largeMapEntries = 4096
	largeMapBytes   = 1 << 20
)

// mapRange holds copies of the entries of a map whose keys are in one range.
type mapRange struct {
	keys    []byte        // encoded, one after the other
	elems   reflect.Value // a slice
	entries []mapEntry
}

type mapEntry struct {
	start int    // of its key in keys
	size  uint32 // of its key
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
	most := count
	isLarge := count >= largeMapEntries || count >= mapRanges && uint64(count)*uint64(t.elem.size) >= largeMapBytes
	if isLarge && e.w != nil {
		var keyBytes int
		bounds, keyBytes = t.sampleKeys(e, v)
		if t.key.hasBlank { // methods of the keys cost too much to call them in each pass
			bounds = nil
		} else {
			most = count / mapRanges * 9 / 8 // the ranges differ in size
		}
		r.keys = make([]byte, 0, most*keyBytes)
	}
	r.entries, r.elems = make([]mapEntry, 0, most), reflect.MakeSlice(t.elems, most, most)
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

// forKeys returns an encoder for the keys of a map. They cannot be recursive, so their depth in a state needs no check.
func (e *encoder) forKeys(out []byte) encoder {
	keys := encoder{out: out, isShort: e.isShort, isState: e.isState, isKey: true}
	if !e.isState {
		keys.depth = e.depth
	}
	return keys
}

// sampleKeys returns the encoded keys that divide a map into ranges of about one size, and the mean size of a key. The first keys
// of an iteration are a random sample, because a map is ordered by their hashes.
func (t *Type) sampleKeys(e *encoder, v reflect.Value) (bounds [][]byte, keyBytes int) {
	samples := make([][]byte, min(max(v.Len()/16, mapRanges), mapSamples))
	key, iter := reflect.New(t.key.goType).Elem(), v.MapRange()
	for i := 0; i < len(samples) && iter.Next(); i++ {
		key.SetIterKey(iter)
		keys := e.forKeys(nil) // collect reports its error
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

// collect fills r with the sorted entries whose encoded keys are at least from and less than to. nil = there is no such bound.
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
