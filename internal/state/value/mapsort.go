package value

import (
	"bytes"
	"encoding/binary"
	"errors"
	"math/bits"
	"reflect"
	"slices"
	"unsafe"
)

// Comparing the keys of a Go map is slow, because they must be encoded, and reading a string usually
// misses the cache. So the entries are sorted by abbreviated keys. An abbreviation consists of the first
// bits that vary among the encoded keys. It omits those that all keys share, such as a common prefix or
// the upper half of decimal digits. Entries with equal abbreviations are abbreviated again, as a group.
// Most keys are thus read twice: for the abbreviation, and for the output.
const (
	// Whole keys are compared if there are few, or if so many abbreviations have not separated them.
	abbreviatedItemsMin = 8
	abbreviationsMax    = 32

	radixItemsMin = 48 // radixSort compares fewer items instead
	prefetchBatch = 64 // the number of entries that mapSorter.prefetch loads

	// clearedEntryBytes is the encoded size from which mapSorter.write clears an entry.
	clearedEntryBytes = 64
)

// sortItem has the index of an entry in its lower bits, and the abbreviated key in the others.
type sortItem uint64

const sortItemBytes = 8

// mapSorter writes copies of the entries of a Go map in the order of their encoded keys.
type mapSorter struct {
	of *Type

	// entries is a slice. The element is at the start of an entry, and the key at keyOffset, unless
	// offsets is set.
	entries           reflect.Value
	first             unsafe.Pointer // the address of the first entry
	stride, keyOffset uintptr

	// keys encodes the keys, and has the first error.
	keys encoder
	// offsets is set if the keys were encoded in advance. Key i is then keys.out[offsets[i]:offsets[i+1]].
	offsets []int
	// buffers hold the results of key otherwise.
	buffers [2][]byte

	items     []sortItem // one for each entry, initially in their order
	indexMask sortItem   // the bits of an item that hold the index
}

// newSorter returns a sorter for the Go map type t. The entries may be filled afterwards.
func (t *Type) newSorter(e *encoder, entries reflect.Value, keyOffset uintptr) mapSorter {
	s := mapSorter{of: t, entries: entries, keyOffset: keyOffset, keys: e.forKeys()}
	s.first, s.stride = entries.UnsafePointer(), entries.Type().Elem().Size()
	s.items, s.indexMask = make([]sortItem, entries.Len()), 1<<bits.Len(uint(entries.Len()))-1
	for i := range s.items {
		s.items[i] = sortItem(i)
	}
	return s
}

// entry returns the address of an entry, which is also that of its element.
func (s *mapSorter) entry(item sortItem) unsafe.Pointer {
	return unsafe.Add(s.first, uintptr(item&s.indexMask)*s.stride)
}

// key returns an encoded key, which is valid until the next call with the same buffer.
func (s *mapSorter) key(item sortItem, buffer int) []byte {
	if i := item & s.indexMask; s.offsets != nil {
		return s.keys.out[s.offsets[i]:s.offsets[i+1]]
	}
	s.keys.out = s.buffers[buffer][:0]
	s.of.key.encode(&s.keys, unsafe.Add(s.entry(item), s.keyOffset))
	s.buffers[buffer] = s.keys.out
	return s.keys.out
}

// prefetch loads the first prefetchBatch entries of items into the cache, with the strings of their part
// at offset. The cache misses of this short loop overlap, while an encoder waits for each. The result
// only keeps the compiler from removing the loads.
func (s *mapSorter) prefetch(items []sortItem, part *Type, offset uintptr) (sum byte) {
	for i := range part.fields {
		sum += s.prefetch(items, part.fields[i].Type, offset+part.fields[i].offset)
	}
	for _, item := range items[:min(len(items), prefetchBatch)] {
		if part.kind != KindString {
			sum += *(*byte)(s.entry(item))
		} else if text := *(*string)(unsafe.Add(s.entry(item), offset)); text != "" {
			sum += text[0] + text[len(text)-1]
		}
	}
	return sum
}

// sort orders items by key. abbreviations counts those that have not separated them.
func (s *mapSorter) sort(items []sortItem, abbreviations int) {
	if len(items) < abbreviatedItemsMin || abbreviations == abbreviationsMax {
		slices.SortFunc(items, s.compare)
		return
	}

	s.abbreviate(items)
	radixSort(items, 64-8)
	for start, end := 0, 1; start < len(items); start, end = end, end+1 {
		for end < len(items) && items[start]^items[end] <= s.indexMask {
			end++
		}
		if end-start > 1 {
			s.sort(items[start:end], abbreviations+1)
		}
	}
}

// compare compares whole keys. It finds all equal keys, because a sort must compare the neighbors in its result.
func (s *mapSorter) compare(a, b sortItem) int {
	order := bytes.Compare(s.key(a, 0), s.key(b, 1))
	if order == 0 && a != b {
		s.keys.fail(errors.New("value: two keys of a map have one encoding"))
	}
	return order
}

// abbreviate stores abbreviated keys in items. It learns which bits vary while it reads the keys, so it
// repeats the items before the last discovery. That is usually early, because their order is random.
//
// No encoded key is a prefix of another, so two keys differ before the end of either. The bits up to
// that difference are abbreviated alike, and later ones cannot change the order.
func (s *mapSorter) abbreviate(items []sortItem) {
	// words describes each eight bytes of the keys: their first value, and the bits that have had another.
	type keyWord struct{ first, varying uint64 }
	words := make([]keyWord, 0, 16)
	width := bits.LeadingZeros64(uint64(s.indexMask))

	for outdated := 0; len(items) > 0; items, outdated = items[:outdated], 0 {
		for i, item := range items {
			if i%prefetchBatch == 0 && s.offsets == nil {
				s.prefetch(items[i:], s.of.key, s.keyOffset)
			}

			key, abbreviation, used := s.key(item, 0), uint64(0), 0
			for n := 0; 8*n < len(key) && used < width; n++ {
				word := firstWord(key[8*n:])
				if n == len(words) {
					words = append(words, keyWord{first: word})
				}
				w := &words[n]
				if varying := w.varying | (word ^ w.first); varying != w.varying {
					w.varying, outdated = varying, i
				}
				abbreviation |= extractBits(word, w.varying) >> used
				used += bits.OnesCount64(w.varying)
			}
			items[i] = sortItem(abbreviation)&^s.indexMask | item&s.indexMask
		}
	}
}

// extractBits moves the bits of word that mask selects to the top, in their order. The others become zero.
// It avoids bits.LeadingZeros64, whose instruction is slow on AMD processors.
func extractBits(word, mask uint64) (extracted uint64) {
	for rest := mask; rest != 0; {
		run := rest &^ (rest + rest&-rest) // the lowest sequence of ones
		zerosAbove := bits.OnesCount64(^mask & -run)
		extracted |= (word & run) << (zerosAbove & 63)
		rest &^= run
	}
	return extracted
}

// firstWord returns the first eight bytes of b in big-endian order, padded with zeros.
func firstWord(b []byte) (word uint64) {
	if len(b) >= 8 {
		return binary.BigEndian.Uint64(b)
	}
	for i, c := range b {
		word |= uint64(c) << (56 - 8*i)
	}
	return word
}

// radixSort sorts items that are equal above the byte at shift. It works in place (American flag sort).
func radixSort(items []sortItem, shift uint8) {
	if len(items) < radixItemsMin {
		slices.Sort(items)
		return
	}

	// Each digit has a bucket, whose unfilled part is items[next[digit]:ends[digit]].
	var next, ends [256]int
	for _, item := range items {
		ends[uint8(item>>shift)]++
	}
	for digit := 1; digit < len(ends); digit++ {
		next[digit] = ends[digit-1]
		ends[digit] += ends[digit-1]
	}

	start := 0
	for digit, end := range ends {
		// Each swap puts one item into its bucket. Following that item's cycle would wait for each load.
		for next[digit] < end {
			for from := next[digit]; from < end; from++ {
				to := &next[uint8(items[from]>>shift)]
				items[from], items[*to] = items[*to], items[from]
				*to++
			}
		}
		if end-start > 1 { // items are distinct, so shift is not 0
			radixSort(items[start:end], shift-8)
		}
		start = end
	}
}

// write encodes the entries of items. It clears all but small ones as it writes them, so
// that the strings that commands have replaced become garbage.
func (s *mapSorter) write(e *encoder, items []sortItem) {
	for i := 0; i < len(items) && e.err == nil; i++ {
		if i%prefetchBatch == 0 && s.offsets == nil {
			s.prefetch(items[i:], s.of.key, s.keyOffset)
			s.prefetch(items[i:], s.of.elem, 0)
		}

		start := e.flushed + len(e.out)
		e.out = append(e.out, s.key(items[i], 0)...)
		e.fail(s.keys.err)
		s.of.elem.encode(e, s.entry(items[i]))
		if e.flushed+len(e.out)-start >= clearedEntryBytes {
			s.entries.Index(int(items[i] & s.indexMask)).SetZero()
		}
	}
}
