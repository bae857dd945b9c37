package value

import (
	"math"
	"math/bits"
)

// budget is the memory still available for slice elements, map entries and pointer targets. An item can use far more memory than
// its one or two input bytes, so each untrusted input is decoded under a single budget, regardless of its format.
type budget uint64

const (
	untrustedBytes  = 16 << 20
	untrustedFactor = 32 // additional bytes for each byte of input

	// noBudgetLimit applies to input that was already validated or that the service produced.
	noBudgetLimit budget = math.MaxUint64
)

func budgetFor(size int) budget { return untrustedBytes + untrustedFactor*budget(size) }

// spend deducts count*size bytes, or returns false if that exceeds the budget.
func (r *budget) spend(count uint64, size uintptr) bool {
	high, need := bits.Mul64(count, uint64(size))
	if high != 0 || budget(need) > *r {
		return false
	}
	*r -= budget(need)
	return true
}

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

// DecodingBytes estimates the peak memory needed to decode size bytes of untrusted input, in any format.
func DecodingBytes(size, largestItem int) int64 {
	const syntaxFactor = 32 // for an argument list, or the names of a JSON object and the growth of lists
	items := min(int64(size)*int64(largestItem), int64(budgetFor(size)))
	return syntaxFactor*int64(size) + items
}
