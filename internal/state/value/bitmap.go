package value

import (
	"math/bits"
	"unsafe"
)

// bitmap is a sparse set of shifted addresses. It does not keep their targets alive.
type bitmap struct {
	chunks map[uintptr]*chunk
	// last is chunks[lastKey]. Consecutive targets were often allocated together.
	last    *chunk
	lastKey uintptr
	// bytes is the memory of the chunks.
	bytes int64
}

func newBitmap() *bitmap { return &bitmap{chunks: map[uintptr]*chunk{}} }

const chunkBits = 4096

type chunk struct {
	words [chunkBits / 64]uint64
	// slots has an element for each set bit. It is nil until bitmap.slot needs it.
	slots []int32
}

// find returns the chunk of the bit n, or nil.
func (b *bitmap) find(n uintptr) *chunk {
	if key := n / chunkBits; key != b.lastKey {
		b.last, b.lastKey = b.chunks[key], key
	}
	return b.last
}

// add sets a bit, and reports whether it was set before.
func (b *bitmap) add(n uintptr) (wasSet bool) {
	if b.find(n) == nil {
		b.last = new(chunk)
		b.chunks[b.lastKey] = b.last
		b.bytes += int64(unsafe.Sizeof(chunk{}))
	}

	word, bit := &b.last.words[n%chunkBits/64], uint64(1)<<(n%64)
	wasSet = *word&bit != 0
	*word |= bit
	return wasSet
}

// hasAny reports whether a bit from first to last is set, inclusive.
func (b *bitmap) hasAny(first, last uintptr) bool {
	for n := first; n <= last; n = (n | 63) + 1 {
		c, count := b.find(n), min(last, n|63)-n+1
		if c == nil {
			n |= chunkBits - 1
		} else if c.words[n%chunkBits/64]>>(n%64)&(1<<count-1) != 0 {
			return true
		}
	}
	return false
}

// slot returns a variable that belongs to the bit n, or nil unless that is set. No bit may be added
// afterwards.
func (b *bitmap) slot(n uintptr) *int32 {
	if !b.hasAny(n, n) {
		return nil
	}

	c, word := b.find(n), n%chunkBits/64
	if c.slots == nil {
		c.slots = make([]int32, countOnes(c.words[:]))
		b.bytes += int64(len(c.slots)) * int64(unsafe.Sizeof(c.slots[0]))
	}
	return &c.slots[countOnes(c.words[:word])+bits.OnesCount64(c.words[word]&(1<<(n%64)-1))]
}

func countOnes(words []uint64) (count int) {
	for _, word := range words {
		count += bits.OnesCount64(word)
	}
	return count
}
