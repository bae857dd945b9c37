package value

// bitmap is a sparse set of shifted addresses. It does not keep their targets alive.
type bitmap struct {
	chunks map[uintptr]*chunk
	// last is chunks[lastKey], or nil. Consecutive targets were often allocated together.
	last    *chunk
	lastKey uintptr
}

func newBitmap() *bitmap { return &bitmap{chunks: map[uintptr]*chunk{}} }

const chunkBits = 4096

type chunk [chunkBits / 64]uint64

// word returns the word that holds the bit n.
func (b *bitmap) word(n uintptr) *uint64 {
	if key := n / chunkBits; b.last == nil || key != b.lastKey {
		b.last, b.lastKey = b.chunks[key], key
	}
	if b.last == nil {
		b.last = new(chunk)
		b.chunks[b.lastKey] = b.last
	}
	return &b.last[n%chunkBits/64]
}

// add sets a bit, and reports whether it was set before.
func (b *bitmap) add(n uintptr) (wasSet bool) {
	word, bit := b.word(n), uint64(1)<<(n%64)
	wasSet = *word&bit != 0
	*word |= bit
	return wasSet
}

// addRange sets the bits from first to last, inclusive.
func (b *bitmap) addRange(first, last uintptr) {
	for n := first; n <= last; n = (n | 63) + 1 {
		count := min(last, n|63) - n + 1
		*b.word(n) |= (1<<count - 1) << (n % 64)
	}
}

// addRangeNear is like addRange, but skips the chunks in which other has no bits.
func (b *bitmap) addRangeNear(first, last uintptr, other *bitmap) {
	for key := first / chunkBits; key <= last/chunkBits; key++ {
		if other.chunks[key] != nil {
			b.addRange(max(first, key*chunkBits), min(last, (key+1)*chunkBits-1))
		}
	}
}

func (b *bitmap) intersects(other *bitmap) bool {
	for key, c := range b.chunks {
		for i := 0; other.chunks[key] != nil && i < len(c); i++ {
			if c[i]&other.chunks[key][i] != 0 {
				return true
			}
		}
	}
	return false
}

// list is a sequence that grows in blocks, so that a long one is never copied. It has functions
// instead of methods, which every package that can reach a Type would compile.
type list[T any] struct {
	blocks [][]T
	count  int
}

const blockItems = 1024

func addItem[T any](l *list[T], item T) {
	if l.count%blockItems == 0 {
		l.blocks = append(l.blocks, make([]T, 0, min(l.count, blockItems)))
	}
	last := &l.blocks[len(l.blocks)-1]
	*last = append(*last, item)
	l.count++
}

// itemAt returns an item. The result is valid until the next call of addItem.
func itemAt[T any](l *list[T], i int) *T { return &l.blocks[i/blockItems][i%blockItems] }
