package value

import "reflect"

// A map on disk has no positions, so a sample selects its entries by key. The selection must depend only on decoded values, and
// must not change unless digestVersion does.

// seekCost is the share of the budget for an entry that needs a search. A scanned entry costs sampleCost.
const seekCost = 64

// Sample is like [Type.Digest], but also supports maps on disk, with the same result as in memory. It reads up to 2,048 of their
// entries and about 2 MiB, which each map may exceed by one element. A sample cannot be compared with a digest.
func (t *Type) Sample(v reflect.Value) Digest { return t.digest(v, digester{byKey: true}) }

// sampleByKey combines the length of a map with the sums of some entries.
func (d *digester) sampleByKey(t *Type, s Sorted, budget int) uint64 {
	d.byKey = false // a map inside an element is always in memory
	defer func() { d.byKey = true }()

	sum, picks, bytesLeft := uint64(s.Len()), s.Len(), budget*valueBytes
	if picks > budget/sampleCost {
		picks = budget / seekCost
	}
	visited := 0
	visit := func(key, elem reflect.Value) bool {
		sum = Mix(sum, d.entry(t, key, elem, budget/picks))
		limit := min(bytesLeft, digestValues*valueBytes) // also bounds the recursion in a cycle
		bytesLeft -= limit - t.subtractEntry(key, elem, limit, true)
		visited++
		return visited < picks && bytesLeft >= 0
	}
	switch picks {
	case 0:
	case s.Len():
		s.EachFrom(reflect.Value{}, visit)
	default:
		bisect(s.(Indexed), visit)
	}
	d.partial = d.partial || visited < s.Len()
	return sum
}

// bisect visits the first and the last entry, and then the two entries around the middle of each remaining key range, breadth
// first, until visit returns false. Ranges end at existing keys, so gaps and common prefixes cost no searches.
func bisect(s Indexed, visit func(key, elem reflect.Value) bool) {
	more := true
	seek := func(bound reflect.Value, isBackward bool) (key reflect.Value) {
		if more {
			var elem reflect.Value
			key, elem = s.Nearest(bound, isBackward)
			more = key.IsValid() && visit(key, elem)
		}
		return key
	}
	type keyRange struct{ low, high reflect.Value }
	queue := []keyRange{{seek(reflect.Value{}, false), seek(reflect.Value{}, true)}}
	for ; more && len(queue) > 0; queue = queue[1:] {
		if r := queue[0]; !r.low.Equal(r.high) {
			middle := middleKey(r.low, r.high)
			queue = append(queue, keyRange{r.low, seek(middle, true)}, keyRange{seek(middle, false), r.high})
		}
	}
}

// middleKey returns a key with low < key <= high. For floats it returns high, because processors may round differently.
func middleKey(low, high reflect.Value) reflect.Value {
	middle := high
	switch {
	case low.CanInt():
		middle = reflect.ValueOf(high.Int() - int64(uint64(high.Int()-low.Int())/2))
	case low.CanUint():
		middle = reflect.ValueOf(high.Uint() - (high.Uint()-low.Uint())/2)
	case low.Kind() == reflect.String:
		a, b, i := low.String(), []byte(high.String()), 0
		for i < len(a) && a[i] == b[i] {
			i++
		}
		if i < len(a) {
			b[i] -= (b[i] - a[i]) / 2
		} else {
			b[i] = 0 // separates low from the keys that it is a prefix of
		}
		middle = reflect.ValueOf(string(b[:i+1]))
	}
	return middle.Convert(low.Type())
}

// Exceeds reports whether v is larger than about limit bytes, or contains a Sorted with entries.
// v must be addressable. The work is proportional to limit.
func (t *Type) Exceeds(v reflect.Value, limit int) bool { return t.subtractSize(v, limit, false) < 0 }

// subtractSize subtracts the approximate size of v from limit, and stops once the result is negative. Unless measuresSorted is
// set, a Sorted with entries exceeds every limit, so that its rows have the same form at any size. [Type.Sample] depends on the sizes.
func (t *Type) subtractSize(v reflect.Value, limit int, measuresSorted bool) int {
	const overhead = 8
	if limit -= overhead; limit < 0 || !v.IsValid() {
		return limit
	}
	switch t.kind {
	case KindString, KindBytes:
		return limit - v.Len()
	case KindPointer:
		return t.elem.subtractSize(v.Elem(), limit, measuresSorted)
	case KindSorted:
		s := t.sorted(address(v))
		if s.Len() > 0 && !measuresSorted {
			return -1
		}
		s.EachFrom(reflect.Value{}, func(key, elem reflect.Value) bool {
			limit = t.subtractEntry(key, elem, limit, measuresSorted)
			return limit >= 0
		})
	case KindStruct:
		for _, f := range t.fields {
			limit = f.subtractSize(v.Field(f.index), limit, measuresSorted)
		}
	case KindSlice, KindArray:
		for i := 0; i < v.Len() && limit >= 0; i++ {
			limit = t.elem.subtractSize(v.Index(i), limit, measuresSorted)
		}
	case KindMap:
		for entry := v.MapRange(); limit >= 0 && entry.Next(); {
			limit = t.subtractEntry(Addressable(entry.Key()), Addressable(entry.Value()), limit, measuresSorted)
		}
	}
	return limit
}

// subtractEntry is like subtractSize, for an entry of the map t.
func (t *Type) subtractEntry(key, elem reflect.Value, limit int, measuresSorted bool) int {
	return t.elem.subtractSize(elem, t.key.subtractSize(key, limit, measuresSorted), measuresSorted)
}
