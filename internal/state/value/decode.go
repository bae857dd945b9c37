package value

import (
	"errors"
	"io"
	"reflect"
	"time"
	"unsafe"
)

// ErrMalformed is wrapped by the errors for bytes that do not encode a value of the requested type.
var ErrMalformed = errors.New("invalid encoding for this type")

// Parse decodes all of src into v, which must be addressable and zero. Omitted fields stay zero, and unknown fields are rejected.
// It does not retain src.
func (t *Type) Parse(src []byte, v reflect.Value) error {
	return t.parseAll(&decoder{buffer: src, omitsZeros: true, budget: noBudgetLimit}, v)
}

// ParseKnown is like Parse, but ignores unknown fields. Strings in v may alias src, so the caller must not modify src afterwards.
func (t *Type) ParseKnown(src []byte, v reflect.Value) error {
	return t.parseKnown(src, v, len(src) <= sharedBytes)
}

// ParseView is ParseKnown for a short-lived value. Its strings alias src at any size, so each keeps all of src in memory.
func (t *Type) ParseView(src []byte, v reflect.Value) error { return t.parseKnown(src, v, true) }

func (t *Type) parseKnown(src []byte, v reflect.Value, aliases bool) error {
	d := decoder{buffer: src, isLenient: true, omitsZeros: true, fromService: true, budget: noBudgetLimit}
	if aliases {
		d.text = view(src)
	}
	return t.parseAll(&d, v)
}

// ParseUntrusted is Parse with a memory budget, for bytes from an untrusted sender: a list item can take one byte of
// input, but much more memory. Parse itself has no budget, because a command that was accepted once must decode on
// every machine.
func (t *Type) ParseUntrusted(src []byte, v reflect.Value) error {
	return t.parseAll(&decoder{buffer: src, omitsZeros: true, budget: BudgetFor(len(src))}, v)
}

func (t *Type) parseAll(d *decoder, v reflect.Value) error {
	t.decode(d, address(v))
	if d.err == nil && d.at != len(d.buffer) {
		d.fail("%d trailing bytes after the value", len(d.buffer)-d.at)
	}
	return d.err
}

// Read decodes the output of Write into v, which must be addressable. Fields absent from the input keep their values. Unknown
// fields are rejected, unless r was returned by [Skipping].
func (t *Type) Read(r io.Reader, v reflect.Value) error {
	s, _ := r.(skipping)
	d := decoder{r: r, fromService: true, isState: true, skipper: s.skipper, budget: noBudgetLimit}
	d.links, d.owner = t.newLinks(), owner{of: t, at: address(v), isState: true}
	t.decode(&d, address(v))
	if d.err == nil && (d.at < len(d.buffer) || d.fill(1)) {
		d.fail("trailing bytes after the value")
	}
	if len(d.skipper.changed()) > 0 {
		d.fail("the data sets a field that %v does not have in this binary", t.goType)
	}
	return d.err
}

func (t *Type) decode(d *decoder, at unsafe.Pointer) {
	if d.isState && d.hasNote() {
		t.decodeNoted(d, at)
		return
	}

	switch t.kind {
	case KindBool:
		major, n := d.head()
		if major != majorSimple || n != itemTrue&0x1f && n != itemFalse&0x1f {
			d.mismatch(t)
		}
		*(*bool)(at) = n == itemTrue&0x1f
	case KindInt, KindDuration:
		if !t.setInt(at, d.int(t)) {
			d.mismatch(t)
		}
	case KindUint:
		if !t.setUint(at, d.expect(majorUint, t)) {
			d.mismatch(t)
		}
	case KindFloat32, KindFloat64:
		t.variable(at).SetFloat(d.float(t))
	case KindString:
		if d.discards() {
			d.stringBytes(t)
			return
		}
		*(*string)(at) = d.string(t)
	case KindTime:
		*(*time.Time)(at) = d.time(t)
	case KindBinary, KindText:
		t.decodeCustom(d, at)
	default:
		if d.depth >= DepthMax && d.err == nil {
			d.err = depthError(d.depth, d.isState)
		}
		if d.err != nil {
			return
		}
		d.depth++
		omitsZeros := d.omitsZeros
		d.omitsZeros = omitsZeros || t.kind != KindStruct && t.kind != KindArray
		switch {
		case t.kind == KindStruct:
			t.decodeStruct(d, at)
		case t.kind == KindSorted:
			t.decodeSorted(d, at)
		case t.kind != KindArray && d.isNull():
			t.variable(at).SetZero()
		case t.isLinked(d) && d.links.targets != nil:
			t.decodeTarget(d, at)
		default:
			t.decodeReferent(d, at)
		}
		d.omitsZeros = omitsZeros
		d.depth--
	}
}

// decodeReferent decodes an array, or a pointer, slice or Go map that is not nil.
func (t *Type) decodeReferent(d *decoder, at unsafe.Pointer) {
	switch t.kind {
	case KindPointer:
		if d.expect(majorArray, t) != 1 {
			d.mismatch(t)
			return
		}
		if d.reserve(1, t.elem.size); d.err != nil {
			return
		}
		*t.target(at) = reflect.New(t.elem.goType).UnsafePointer()
		t.elem.decodeOwner(d, *t.target(at))
	case KindBytes:
		if b := d.next(d.expect(majorBytes, t)); !d.discards() {
			copied := make([]byte, len(b)) // with the copy directly after it, the memory is not cleared first
			copy(copied, b)
			t.variable(at).SetBytes(copied)
		}
	case KindSlice:
		t.decodeSlice(d, t.variable(at))
	case KindArray:
		v := t.variable(at)
		if d.expect(majorArray, t) != uint64(v.Len()) {
			d.mismatch(t)
			return
		}
		for i := range v.Len() {
			t.elem.decode(d, address(v.Index(i)))
		}
	case KindMap:
		t.decodeMap(d, t.variable(at))
	}
}

// preallocMax limits preallocation, because an encoded length cannot be trusted.
const preallocMax = 256

func (t *Type) decodeSlice(d *decoder, v reflect.Value) {
	count := d.expect(majorArray, t)
	if d.reserve(count, t.elem.size); d.err != nil {
		return
	}

	// The main list of a command or a response is allocated once, if the input has a byte for each element.
	limit := uint64(preallocMax)
	if isOutermost := d.depth <= 2; isOutermost && !d.isState {
		limit = max(limit, uint64(len(d.buffer)-d.at))
	}
	v.Set(reflect.MakeSlice(t.goType, 0, int(min(count, limit))))
	for i := 0; uint64(i) < count && d.err == nil; i++ {
		if i == v.Cap() {
			v.Grow(1)
		}
		v.SetLen(i + 1)
		t.elem.decode(d, address(v.Index(i)))
	}
}

// presizeFactor limits what a corrupt count can allocate: a large map gets its final size only after 1/presizeFactor of its
// entries have been decoded.
const presizeFactor = 8

func (t *Type) decodeMap(d *decoder, v reflect.Value) {
	count := d.expect(majorMap, t)
	if d.reserve(count, t.entrySize()); d.err != nil {
		return
	}
	v.Set(reflect.MakeMapWithSize(t.goType, int(min(count, preallocMax))))
	if count == 0 {
		return
	}
	key, elem := reflect.New(t.key.goType).Elem(), reflect.New(t.elem.goType).Elem()
	put := func() { v.SetMapIndex(key, elem) }
	first := count / presizeFactor
	t.decodeEntries(d, first, key, elem, put)

	// Moving the first entries once is faster than growing the map step by step.
	isPlausible := uint64(v.Len()) == first // false after an error or a duplicate key
	if d.isState && count >= largeMapEntries && isPlausible {
		decoded := Addressable(v).MapRange()
		// Go rounds a size hint up to a power of two, which doubles all tables at once. A map that grows
		// splits them one by one, and has split nearly all of them only at a fifteenth more entries.
		v.Set(reflect.MakeMapWithSize(t.goType, int(count/16*15)))
		for decoded.Next() {
			key.SetIterKey(decoded)
			elem.SetIterValue(decoded)
			put()
		}
	}

	t.decodeEntries(d, count-first, key, elem, put)
}

// decodeEntries decodes each map entry into key and elem, and then calls put.
func (t *Type) decodeEntries(d *decoder, count uint64, key, elem reflect.Value, put func()) {
	for i := uint64(0); i < count && d.err == nil; i++ {
		key.SetZero()
		elem.SetZero()
		t.key.decode(d, address(key))
		t.elem.decode(d, address(elem))
		if d.err == nil {
			put()
		}
	}
}

func (t *Type) decodeStruct(d *decoder, at unsafe.Pointer) {
	if d.skipper != nil && !d.omitsZeros {
		t.decodeInPlace(d, at)
		return
	}
	count := d.expect(majorArray, t)
	if count > uint64(len(t.fields)) && !d.isLenient {
		d.fail("%v has %d fields in this binary, but the encoded value has %d", t.goType, len(t.fields), count)
		return
	}
	for i := uint64(0); i < count && d.err == nil; i++ {
		if i >= uint64(len(t.fields)) {
			d.consume(nil)
			continue
		}
		f := &t.fields[i]
		f.decode(d, unsafe.Add(at, f.offset))
	}
	if d.omitsZeros && t.hasInlineCustom && d.err == nil {
		for _, omitted := range t.fields[min(count, uint64(len(t.fields))):] {
			omitted.decodeOmitted(unsafe.Add(at, omitted.offset))
		}
	}
}
