package lualib

import "math/bits"

// An indexHistogram counts a table's integer keys. Bucket n counts the keys in (2^(n-1), 2^n].
type indexHistogram [27]int

// add counts an index, unless it is 0 or too large for any array.
func (h *indexHistogram) add(index int) {
	if n := bits.Len(uint(index - 1)); n < len(h) {
		h[n]++
	}
}

// addUpTo counts all indexes from 1 to last.
func (h *indexHistogram) addUpTo(last int) {
	for n := 0; 1<<n/2 < last; n++ {
		h[n] += min(1<<n, last) - 1<<n/2
	}
}

// bestArray returns the size of the largest array that would be more than half full, and the number of indexes in it.
func (h *indexHistogram) bestArray() (size, used int) {
	sum := 0
	for n, count := range h {
		if sum += count; sum > 1<<n/2 {
			size, used = 1<<n, sum
		}
	}
	return size, used
}
