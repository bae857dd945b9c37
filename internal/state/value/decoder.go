package value

import (
	"fmt"
	"io"
	"math"
	"time"
)

// sharedBytes is the maximum part of the input whose strings share one allocation. Each of them keeps all of it in
// memory, so a larger command shares none: a state may keep its strings. A larger response shares the short ones.
const sharedBytes, shortStringBytes = 256, 64

// decoder holds the state of one decoding, and belongs to one goroutine.
//
// Invariants:
//
//   - buffer[at:] is the input that was read but not consumed. A decoder that is created with r owns buffer, and fill moves its
//     contents. Any other borrows the caller's bytes, and never modifies them.
//   - Decoded byte slices are copies. Decoded strings are copies or parts of text, which aliases the input only in ParseKnown.
//     UnmarshalBinary receives a part of buffer, and must copy what it keeps.
//   - Lengths in the input are untrusted. Collections are charged to budget first, and beyond preallocMax items they grow only as
//     their data arrives.
//   - err is the first error. Later calls may consume nothing, so every loop over a decoded count must check it. The target is
//     then left partly decoded.
type decoder struct {
	buffer       []byte
	at           int       // read position in buffer
	r            io.Reader // remaining input; nil if buffer holds all of it
	text         string    // buffer from textAt on, or a part of that, which decoded strings may alias
	textAt       int
	isLenient    bool
	omitsZeros   bool // trailing zero fields of structs were omitted
	fromService  bool // decoding a state or a response, not arguments
	isState      bool
	skipper      *skipper   // nil if unknown state fields are rejected
	recording    *recording // nil except in copyEntries
	links        *links     // nil if shared references become copies
	owner        owner      // see inner.go
	ignoresPaths bool       // inner pointers become copies
	discarded    int        // the number of bytes that precede buffer
	budget       Budget
	depth        int
	err          error
}

func (d *decoder) fail(format string, args ...any) {
	if d.err == nil {
		d.err = fmt.Errorf("%w: %s", ErrMalformed, fmt.Sprintf(format, args...))
	}
}

// fill reads until at least n bytes are buffered, and reports whether it succeeded.
func (d *decoder) fill(n int) bool {
	if d.r == nil || d.err != nil {
		return false
	}
	if r := d.recording; r != nil {
		r.bytes, r.from = r.consumed(d), 0
	}
	rest := copy(d.buffer, d.buffer[d.at:])
	d.buffer, d.at, d.discarded = d.buffer[:rest], 0, d.discarded+d.at
	for len(d.buffer) < n {
		if len(d.buffer) == cap(d.buffer) {
			// Grow with the data received, because the declared length may be corrupt.
			d.buffer = append(make([]byte, 0, max(flushBytes, 2*cap(d.buffer))), d.buffer...)
		}
		got, err := d.r.Read(d.buffer[len(d.buffer):cap(d.buffer)])
		d.buffer = d.buffer[:len(d.buffer)+got]
		if err == io.EOF {
			d.r = nil
			return len(d.buffer) >= n
		}
		if err != nil {
			d.err = err
			return false
		}
	}
	return true
}

// next returns the next n bytes, which are valid until the next call.
func (d *decoder) next(n uint64) []byte {
	if uint64(len(d.buffer)-d.at) < n && (n > math.MaxInt32 || !d.fill(int(n))) {
		d.fail("unexpected end of data")
		return nil
	}
	b := d.buffer[d.at : d.at+int(n)]
	d.at += int(n)
	return b
}

// head decodes a CBOR item's major type and argument. For simple values and floats, n is the low five bits of the first byte.
func (d *decoder) head() (major byte, n uint64) {
	if d.at == len(d.buffer) && !d.fill(1) {
		d.fail("unexpected end of data")
		return majorSimple, 0
	}
	first := d.buffer[d.at]
	d.at++
	major, low := first&0xe0, first&0x1f
	if low < 24 || major == majorSimple {
		return major, uint64(low)
	}
	if low > 27 {
		d.fail("indefinite-length items are not supported")
		return majorSimple, 0
	}
	for _, b := range d.next(1 << (low - 24)) {
		n = n<<8 | uint64(b)
	}
	return major, n
}

// expect decodes a head of the major type want, and returns its argument.
func (d *decoder) expect(want byte, t *Type) uint64 {
	major, n := d.head()
	if major != want {
		d.mismatch(t)
		return 0
	}
	return n
}

// reserve charges an allocation to the memory budget before it is made.
func (d *decoder) reserve(count uint64, size uintptr) {
	if !d.budget.Spend(count, size) {
		d.fail("too many items for the size of the input")
	}
}

func (d *decoder) mismatch(t *Type) { d.fail("want a %v", t.goType) }

// isNull reports whether the next item is null, and consumes it if so.
func (d *decoder) isNull() bool {
	if d.at == len(d.buffer) && !d.fill(1) || d.buffer[d.at] != itemNull {
		return false
	}
	d.at++
	return true
}

func (d *decoder) isNext(major byte) bool {
	return (d.at < len(d.buffer) || d.fill(1)) && d.buffer[d.at]&0xe0 == major
}

func (d *decoder) int(t *Type) int64 {
	major, n := d.head()
	if major > majorNegative || n > math.MaxInt64 {
		d.mismatch(t)
		return 0
	}
	if major == majorNegative {
		return ^int64(n)
	}
	return int64(n)
}

// stringBytes decodes a text or byte string. The result is valid until the next call.
func (d *decoder) stringBytes(t *Type) []byte {
	major, n := d.head()
	if major != majorText && major != majorBytes {
		d.mismatch(t)
		return nil
	}
	return d.next(n)
}

// string decodes a text or byte string; see also sharedBytes.
func (d *decoder) string(t *Type) string {
	b := d.stringBytes(t)
	if d.r != nil || len(b) == 0 {
		return string(b)
	}

	start := d.at - len(b)
	if isInText := d.textAt <= start && d.at <= d.textAt+len(d.text); !isInText {
		isShortInResponse := d.isLenient && len(b) <= shortStringBytes
		if len(d.buffer) > sharedBytes && !isShortInResponse {
			return string(b)
		}
		d.text, d.textAt = string(d.buffer[start:min(start+sharedBytes, len(d.buffer))]), start
	}
	return d.text[start-d.textAt:][:len(b)]
}

func (d *decoder) float(t *Type) float64 {
	major, n := d.head()
	want := uint64(itemFloat64 & 0x1f)
	if t.kind == KindFloat32 {
		want = itemFloat32 & 0x1f
	}
	if major != majorSimple || n != want {
		d.mismatch(t)
		return 0
	}
	var bits uint64
	for _, b := range d.next(1 << (n - 24)) {
		bits = bits<<8 | uint64(b)
	}
	if t.kind == KindFloat32 {
		return float64(math.Float32frombits(uint32(bits)))
	}
	return math.Float64frombits(bits)
}

func (d *decoder) time(t *Type) time.Time {
	if d.isNull() {
		return time.Time{}
	}
	if d.expect(majorArray, t) != 2 {
		d.mismatch(t)
		return time.Time{}
	}
	seconds, nanoseconds := d.int(t), d.expect(majorUint, t)
	if nanoseconds >= uint64(time.Second) {
		d.mismatch(t)
		return time.Time{}
	}
	return time.Unix(seconds, int64(nanoseconds)).UTC()
}

// consume reads one item of any type without a depth limit, and writes it without notes if w is set.
func (d *decoder) consume(w io.Writer) {
	write := func(b []byte) {
		if w != nil {
			_, _ = w.Write(b) // a hash or a buffer
		}
	}
	var head []byte
	for items := uint64(1); items > 0 && d.err == nil; items-- {
		d.skipNote()
		major, n := d.head()
		switch {
		case w == nil:
		case major == majorSimple:
			head = append(head[:0], major|byte(n))
		default:
			head = appendHead(head[:0], major, n)
		}
		bytes := uint64(0)
		switch {
		case major == majorSimple && 24 <= n && n <= 27:
			bytes = 1 << (n - 24)
		case major == majorBytes || major == majorText:
			bytes = n
		case major == majorArray:
			items += min(n, math.MaxUint32)
		case major == majorMap:
			items += 2 * min(n, math.MaxUint32)
		case major == majorTag:
			items++
		}
		write(head)
		for ; bytes > 0 && d.err == nil; bytes -= min(bytes, flushBytes) {
			write(d.next(min(bytes, flushBytes)))
		}
	}
}
