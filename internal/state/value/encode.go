package value

import (
	"encoding/binary"
	"io"
	"math"
	"reflect"
	"slices"
	"time"
	"unicode/utf8"
	"unsafe"
)

// Major types of CBOR, in the upper three bits of the first byte of an item.
const (
	majorUint     = 0 << 5
	majorNegative = 1 << 5
	majorBytes    = 2 << 5
	majorText     = 3 << 5
	majorArray    = 4 << 5
	majorMap      = 5 << 5
	majorTag      = 6 << 5
	majorSimple   = 7 << 5

	itemFalse   = majorSimple | 20
	itemTrue    = majorSimple | 21
	itemNull    = majorSimple | 22
	itemFloat32 = majorSimple | 26
	itemFloat64 = majorSimple | 27
)

// flushBytes is the buffer size at which a streaming encoder flushes.
const flushBytes = 64 << 10

// Append appends the encoding of v, which must be addressable. Trailing zero fields of structs are omitted, so older binaries
// that lack those fields can still decode the value.
func (t *Type) Append(dst []byte, v reflect.Value) ([]byte, error) {
	e := encoder{out: dst, omitsZeros: true}
	t.encode(&e, address(v))
	return e.out, e.err
}

// AppendSortKey appends the bytes by which the keys of a Go map are ordered for clients. It is like
// Append, but keeps trailing zero fields.
func (t *Type) AppendSortKey(dst []byte, v reflect.Value) []byte {
	e := encoder{out: dst}
	t.encode(&e, address(v)) // a key that cannot be marshaled only changes its position
	return e.out
}

// Write streams the encoding of the state v, which must be addressable. It includes all of v's own fields, because Read leaves
// absent fields unchanged. Structs inside slices, maps and pointers are decoded into zeroed memory, so their trailing zero fields
// are omitted as in Append.
func (t *Type) Write(w io.Writer, v reflect.Value) error {
	state := t.Outline(v)
	return writeState(w, state.newEncoder(),
		func(e *encoder) { e.visitPart(t, nil, state.root) },
		func(e *encoder) { t.encode(e, state.root) })
}

// newEncoder returns an encoder for the start of the state. The caller must release its sharing.
func (o *Outline) newEncoder() encoder {
	state := owner{of: o.state, at: o.root, isState: true}
	return encoder{isState: true, notes: o.state.notes, sharing: o.newSharing(), owner: state}
}

// writeState streams a state. e is an unused encoder, and scan and encode are its two passes.
func writeState(w io.Writer, e encoder, scan, encode func(*encoder)) error {
	defer e.sharing.release()
	if err := e.scan(scan); err != nil {
		return err
	}

	e.w = w
	if encode(&e); e.err == nil {
		_, e.err = w.Write(e.out)
	}
	return e.err
}

// encoder holds the state of one encoding, and belongs to one goroutine.
//
// Invariants:
//
//   - Encoding may continue after an error, but the output is then invalid, and nothing more is written to w.
//   - If w is set, any call of Type.encode may flush and reuse out. Code that keeps offsets into out, as cowState does, needs an
//     encoder without w.
//   - Type.encode restores depth, omitsZeros, field and owner before it returns. An encoder that starts in the middle of a state needs the
//     values that Type.Write has there, to produce the same bytes and enforce the same depth limit.
type encoder struct {
	out        []byte
	w          io.Writer // destination of flushes; if nil, the output accumulates in out
	omitsZeros bool      // omit trailing zero fields of structs
	isState    bool      // encoding a state: reject values that could not be decoded
	isKey      bool      // encoding a key of a Go map
	limit      int       // size limit in bytes, or 0; see isTooLong
	cowState   *cowState // set only while encoding elements of a frozen state
	depth      int
	path       []ancestor // ancestors of the current value, starting at DepthMax
	err        error      // the first error

	notes   Notes    // see note.go
	owner   owner    // see inner.go
	sharing *sharing // nil if shared references become copies
	flushed int      // the number of bytes that precede out
	// field is the innermost struct field that contains the current value, or else the outermost one
	// that is unchecked. It is nil outside of structs.
	field *field
}

func (e *encoder) fail(err error) {
	if e.err == nil {
		e.err = err
	}
}

// flush writes the buffer once it is large. After an error it discards the buffer: the rest of a state may not fit in memory.
func (e *encoder) flush() {
	if len(e.out) < flushBytes {
		return
	}
	if e.err == nil {
		_, e.err = e.w.Write(e.out)
	}
	e.out, e.flushed = e.out[:0], e.flushed+len(e.out)
	e.sharing.count()
}

// head appends a CBOR item's major type and argument.
func (e *encoder) head(major byte, n uint64) { e.out = appendHead(e.out, major, n) }

func appendHead(dst []byte, major byte, n uint64) []byte {
	switch {
	case n < 24:
		return append(dst, major|byte(n))
	case n <= math.MaxUint8:
		return append(dst, major|24, byte(n))
	case n <= math.MaxUint16:
		return binary.BigEndian.AppendUint16(append(dst, major|25), uint16(n))
	case n <= math.MaxUint32:
		return binary.BigEndian.AppendUint32(append(dst, major|26), uint32(n))
	}
	return binary.BigEndian.AppendUint64(append(dst, major|27), n)
}

func (e *encoder) int(n int64) {
	if n < 0 {
		e.head(majorNegative, uint64(^n))
		return
	}
	e.head(majorUint, uint64(n))
}

// text appends a string. A string that is not UTF-8 becomes a byte string, because CBOR text must be UTF-8.
func (e *encoder) text(s string) {
	major := byte(majorText)
	if !utf8.ValidString(s) {
		major = majorBytes
	}
	appendBytes(e, major, s)
}

func (e *encoder) bytes(b []byte) { appendBytes(e, majorBytes, b) }

// appendBytes appends a text or byte string. A streaming encoder flushes large strings in chunks.
func appendBytes[B string | []byte](e *encoder, major byte, b B) {
	e.head(major, uint64(len(b)))
	for ; len(b) > flushBytes && e.w != nil; b = b[flushBytes:] {
		e.out = append(e.out, b[:flushBytes]...)
		e.flush()
	}
	e.out = append(e.out, b...)
}

func (t *Type) encode(e *encoder, at unsafe.Pointer) {
	switch t.kind {
	case KindBool:
		item := byte(itemFalse)
		if *(*bool)(at) {
			item = itemTrue
		}
		e.out = append(e.out, item)
	case KindInt, KindDuration:
		e.int(t.Int(at))
	case KindUint:
		e.head(majorUint, t.Uint(at))
	case KindFloat32:
		e.out = binary.BigEndian.AppendUint32(append(e.out, itemFloat32), math.Float32bits(float32(t.variable(at).Float())))
	case KindFloat64:
		e.out = binary.BigEndian.AppendUint64(append(e.out, itemFloat64), math.Float64bits(*(*float64)(at)))
	case KindString:
		e.text(*(*string)(at))
	case KindTime:
		e.time((*time.Time)(at))
	case KindBinary, KindText:
		if e.sharing != nil && t.holds != nil {
			e.visitVariable(t, at)
		}
		if e.cowState != nil {
			e.cowState.encode(e, t, at)
		} else {
			t.encodeCustom(e, at)
		}
	default:
		if e.depth >= DepthMax {
			t.checkDepth(e, at)
		}
		if e.err != nil {
			return
		}
		if e.notes != NoNotes && (t.class != nil || t.holds != nil) {
			e.visitVariable(t, at)
		}
		e.depth++
		omitsZeros := e.omitsZeros
		e.omitsZeros = omitsZeros || t.kind != KindStruct && t.kind != KindArray
		if e.cowState != nil {
			e.cowState.deepest = max(e.cowState.deepest, e.depth)
		}
		switch {
		case t.kind == KindStruct:
			t.encodeStruct(e, at)
		case e.cowState != nil:
			e.cowState.encode(e, t, at)
		default:
			t.encodeReferent(e, at)
		}
		e.omitsZeros = omitsZeros
		e.depth--
	}
	if len(e.out) >= flushBytes && e.w != nil { // saves a call for most values
		e.flush()
	}
}

// encodeReferent encodes an array, or a variable that may refer to other memory.
func (t *Type) encodeReferent(e *encoder, at unsafe.Pointer) {
	switch t.kind {
	case KindBinary, KindText:
		t.encodeCustom(e, at)
	case KindSorted:
		t.encodeSorted(e, t.sorted(at))
	case KindPointer:
		t.encodePointer(e, at)
	default:
		t.encodeContainer(e, t.variable(at))
	}
}

func (t *Type) encodePointer(e *encoder, at unsafe.Pointer) {
	target := *t.target(at)
	if target == nil {
		e.out = append(e.out, itemNull)
		return
	}
	e.head(majorArray, 1) // without the array, a pointer to nil would decode as nil itself
	if e.notes != AllNotes || !t.elem.hasTargets {
		t.elem.encode(e, target)
		return
	}

	outer := e.owner
	e.enterTarget(t, at)
	t.elem.encode(e, target)
	e.owner = outer
}

// encodeContainer encodes a slice, array or Go map.
func (t *Type) encodeContainer(e *encoder, v reflect.Value) {
	if t.kind != KindArray && v.IsNil() {
		e.out = append(e.out, itemNull)
		return
	}
	if e.limit != 0 && e.isTooLong(t, v.Len()) {
		return
	}
	switch t.kind {
	case KindBytes:
		e.bytes(v.Bytes())
	case KindSlice, KindArray:
		e.head(majorArray, uint64(v.Len()))
		start := len(e.out)
		for i := range v.Len() {
			if t.elem.encode(e, address(v.Index(i))); e.err != nil {
				break
			}
			if i+1 == sampledElements && e.w == nil {
				e.growForList(len(e.out)-start, v.Len()-sampledElements)
			}
		}
	case KindMap:
		t.encodeMap(e, v)
	}
}

const (
	// sampledElements is the number of a list's elements from which the size of the others is estimated.
	sampledElements = 32
	// listGrowthMax limits what a wrong estimate can waste.
	listGrowthMax = 1 << 20
)

// growForList makes room for the remaining elements of a list, and an eighth more. Growing by append
// alone would copy a long list about four times.
func (e *encoder) growForList(sampledBytes, remaining int) {
	estimate := int64(sampledBytes) * int64(remaining) / sampledElements
	e.out = slices.Grow(e.out, int(min(estimate+estimate/8, listGrowthMax)))
}

func (t *Type) encodeStruct(e *encoder, at unsafe.Pointer) {
	fields := t.fields
	for last := len(fields) - 1; e.omitsZeros && last >= 0; last-- {
		if !fields[last].isZero(unsafe.Add(at, fields[last].offset), e) {
			break
		}
		fields = fields[:last]
	}
	e.head(majorArray, uint64(len(fields)))
	outer := e.field
	for i := range fields {
		e.field = outer.enter(&fields[i])
		fields[i].encode(e, unsafe.Add(at, fields[i].offset))
	}
	e.field = outer
}

// time appends an instant, without its monotonic clock reading. Only an exact state keeps the zone.
func (e *encoder) time(at *time.Time) {
	if e.keepsZone(at) {
		e.noteZone(at)
	}
	if at.IsZero() {
		e.out = append(e.out, itemNull)
		return
	}
	e.head(majorArray, 2)
	e.int(at.Unix())
	e.head(majorUint, uint64(at.Nanosecond()))
}
