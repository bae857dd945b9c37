package value

import (
	"cmp"
	"fmt"
	"math"
	"math/bits"
)

// budget is the memory that is left for list items, map entries and pointer targets. An item can take a byte or two of
// input but much more memory, so all parts of an untrusted input share one budget, whatever its format.
type budget uint64

const (
	untrustedBytes  = 16 << 20
	untrustedFactor = 32 // additional bytes for each byte of input

	// noBudgetLimit is for input that was accepted before, or that the service has written.
	noBudgetLimit budget = math.MaxUint64
)

// budgetFor returns the budget for an untrusted input of a size.
func budgetFor(size int) budget { return untrustedBytes + untrustedFactor*budget(size) }

// spend deducts count items of a size, and reports false if they do not fit.
func (r *budget) spend(count uint64, size uintptr) bool {
	high, need := bits.Mul64(count, uint64(size))
	if high != 0 || budget(need) > *r {
		return false
	}
	*r -= budget(need)
	return true
}

// entrySize is the memory for a key and an element of a map.
func (t *Type) entrySize() uintptr { return t.key.size + t.elem.size }

// itemSize is the memory that a decoder allocates for one item of a slice, a map or a pointer. It is 0 for other kinds.
func (t *Type) itemSize() uintptr {
	switch t.kind {
	case kindSlice, kindPointer:
		return t.elem.size
	case kindMap, kindSorted:
		return t.entrySize()
	}
	return 0
}

// LargestItem returns the most memory that one byte of input can make a decoder allocate for the type.
func (t *Type) LargestItem() int { return int(t.largestItem) }

// DecodingBytes estimates the peak memory for decoding an untrusted input of a size, in any format.
func DecodingBytes(size, largestItem int) int64 {
	const syntaxFactor = 32 // a JSON tree or a list of words, which is built before the value
	items := min(int64(size)*int64(largestItem), int64(budgetFor(size)))
	return syntaxFactor*int64(size) + items
}

func errOverBudget(name string) error {
	return fmt.Errorf("%s: too many items: decoding is limited to %d MiB of memory plus %d bytes per input byte",
		cmp.Or(name, "the arguments"), untrustedBytes>>20, untrustedFactor)
}
