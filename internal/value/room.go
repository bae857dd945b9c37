package value

import (
	"cmp"
	"fmt"
	"math"
	"math/bits"
)

// room is the memory that is left for the items of lists and maps, and for what pointers refer to. An item takes a byte or two of
// the input and as much memory as its type, so all parts of an untrusted input share one room, whatever its form.
type room uint64

const (
	strangeBytes  = 16 << 20
	strangeFactor = 32 // more for each byte of the input

	// anyRoom is for input that was accepted before, or that the service has written.
	anyRoom room = math.MaxUint64
)

// roomFor returns the room for an untrusted input of a size.
func roomFor(size int) room { return strangeBytes + strangeFactor*room(size) }

// take reports whether there was room for items of a size.
func (r *room) take(count uint64, size uintptr) bool {
	high, need := bits.Mul64(count, uint64(size))
	if high != 0 || room(need) > *r {
		return false
	}
	*r -= room(need)
	return true
}

// entrySize is the memory for a key and an element of a map.
func (t *Type) entrySize() uintptr { return t.key.size + t.elem.size }

func errNoRoom(name string) error {
	return fmt.Errorf("%s: the items are too many: they may take %d MiB of memory, and %d bytes more for each byte that was sent",
		cmp.Or(name, "the arguments"), strangeBytes>>20, strangeFactor)
}
