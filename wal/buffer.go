package wal

// buffer assembles one write: encoded bytes, with the data of large entries spliced in by reference. That is
// safe because entries never change once they are given to the log. Copying the data would cost as much as
// computing its checksum.
type buffer struct {
	// encoded has everything but the splices.
	encoded []byte
	splices []splice
	spliced int // bytes of all splices
	parts   [][]byte
}

// splice is data that belongs between two bytes of buffer.encoded.
type splice struct {
	at   int // in encoded
	data []byte
}

// spliceBytes is the size from which splicing data is cheaper than copying it.
const spliceBytes = 16 << 10

// bufferBytesKept bounds the memory that is kept from one write to the next.
const bufferBytesKept = 8 << 20

// size is how many bytes the write has so far.
func (b *buffer) size() int { return len(b.encoded) + b.spliced }

// put appends a copy of data.
func (b *buffer) put(data []byte) { b.encoded = append(b.encoded, data...) }

// splice appends data without a copy.
func (b *buffer) splice(data []byte) {
	b.splices = append(b.splices, splice{at: len(b.encoded), data: data})
	b.spliced += len(data)
}

// pad appends zeros until size() - from is a multiple of align.
func (b *buffer) pad(from, align int) {
	for need := -(b.size() - from) & (align - 1); need > 0; {
		n := min(need, len(zeros))
		b.put(zeros[:n])
		need -= n
	}
}

// vector returns the write in parts, which are valid until the next change.
func (b *buffer) vector() [][]byte {
	b.parts = b.parts[:0]
	from := 0
	for _, s := range b.splices {
		b.parts = append(b.parts, b.encoded[from:s.at], s.data)
		from = s.at
	}
	b.parts = append(b.parts, b.encoded[from:])
	return b.parts
}

// reset empties the buffer and drops its references to spliced data.
func (b *buffer) reset() {
	if cap(b.encoded) > bufferBytesKept {
		b.encoded = nil
	}
	clear(b.splices)
	clear(b.parts)
	b.encoded, b.splices, b.parts, b.spliced = b.encoded[:0], b.splices[:0], b.parts[:0], 0
}
