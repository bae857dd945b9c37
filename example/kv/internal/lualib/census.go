package lualib

import "math/bits"

// An indexHistogram counts a table's integer keys. Bucket n counts the keys in (2^(n-1), 2^n].
type census [27]int

// add counts an index, unless it is 0 or too large for any array.
func (c *census) add(index int) {
	if n := bits.Len(uint(index - 1)); n < len(c) {
		c[n]++
	}
}

// addUpTo counts all indexes from 1 to last.
func (c *census) addUpTo(last int) {
	for n := 0; 1<<n/2 < last; n++ {
		c[n] += min(1<<n, last) - 1<<n/2
	}
}

// bestArray returns the size of the largest array that would be more than half full, and the number of indexes in it.
func (c *census) bestArray() (size, used int) {
	sum := 0
	for n, count := range c {
		if sum += count; sum > 1<<n/2 {
			size, used = 1<<n, sum
		}
	}
	return size, used
}
