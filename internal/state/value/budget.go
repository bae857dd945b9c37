package value

import (
	"math"
	"math/bits"
)

// Budget is the memory still available for slice elements, map entries and pointer targets. An item can use far more memory than
// its one or two input bytes, so each untrusted input is decoded under a single budget, regardless of its format.
type Budget uint64

const (
	// UntrustedBytes is the budget of any input, and UntrustedFactor is added for each of its bytes.
	UntrustedBytes  = 16 << 20
	UntrustedFactor = 32

	// noBudgetLimit applies to input that was already validated or that the service produced.
	noBudgetLimit Budget = math.MaxUint64
)

// BudgetFor returns the budget for size bytes of untrusted input.
func BudgetFor(size int) Budget { return UntrustedBytes + UntrustedFactor*Budget(size) }

// Spend deducts count*size bytes, or returns false if that exceeds the budget.
func (r *Budget) Spend(count uint64, size uintptr) bool {
	high, need := bits.Mul64(count, uint64(size))
	if high != 0 || Budget(need) > *r {
		return false
	}
	*r -= Budget(need)
	return true
}

func (t *Type) entrySize() uintptr { return t.key.size + t.elem.size }

// itemSize is the memory that a decoder allocates for one item of a slice, a map or a pointer. It is 0 for other kinds.
func (t *Type) itemSize() uintptr {
	switch t.kind {
	case KindSlice, KindPointer:
		return t.elem.size
	case KindMap, KindSorted:
		return t.entrySize()
	}
	return 0
}

// LargestItem returns the most memory that one byte of input can make a decoder allocate for the type.
func (t *Type) LargestItem() int { return int(t.largestItem) }

// DecodingBytes estimates the peak memory needed to decode size bytes of untrusted input, in any format.
func DecodingBytes(size, largestItem int) int64 {
	const syntaxFactor = 32 // for an argument list, or the names of a JSON object and the growth of lists
	items := min(int64(size)*int64(largestItem), int64(BudgetFor(size)))
	return syntaxFactor*int64(size) + items
}
