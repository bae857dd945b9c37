package value

// bitmap is a sparse set of shifted addresses. It does not keep their targets alive.
type bitmap map[uintptr]*chunk

const chunkBits = 4096

type chunk [chunkBits / 64]uint64

// word returns the word that holds the bit n.
func (b bitmap) word(n uintptr) *uint64 {
	c := b[n/chunkBits]
	if c == nil {
		c = new(chunk)
		b[n/chunkBits] = c
	}
	return &c[n%chunkBits/64]
}

// add sets a bit, and reports whether it was set before.
func (b bitmap) add(n uintptr) (wasSet bool) {
	word, bit := b.word(n), uint64(1)<<(n%64)
	wasSet = *word&bit != 0
	*word |= bit
	return wasSet
}

// addRange sets the bits from first to last, inclusive.
func (b bitmap) addRange(first, last uintptr) {
	for n := first; n <= last; n = (n | 63) + 1 {
		count := min(last, n|63) - n + 1
		*b.word(n) |= (1<<count - 1) << (n % 64)
	}
}

func (b bitmap) intersects(other bitmap) bool {
	for key, c := range b {
		for i := 0; other[key] != nil && i < len(c); i++ {
			if c[i]&other[key][i] != 0 {
				return true
			}
		}
	}
	return false
}

// list is a sequence that grows in blocks, so that a long one is never copied.
type list[T any] struct {
	blocks [][]T
	count  int
}

const blockItems = 1024

func (l *list[T]) add(item T) {
	if l.count%blockItems == 0 {
		l.blocks = append(l.blocks, make([]T, 0, min(l.count, blockItems)))
	}
	last := &l.blocks[len(l.blocks)-1]
	*last = append(*last, item)
	l.count++
}

// at returns an item. The result is valid until the next call of add.
func (l *list[T]) at(i int) *T { return &l.blocks[i/blockItems][i%blockItems] }
