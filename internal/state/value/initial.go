package value

import (
	"crypto/sha256"
	"encoding/hex"
	"hash"
	"io"
	"reflect"
	"slices"
	"strconv"
	"unsafe"
)

// Initial maps field positions to digests of the fields' values in a new state. The position ".2.0" is the first field of the
// third field. It covers the fields that [Type.Read] restores in place: those of the state and of its inline structs and arrays.
// All elements of an array share their positions and digests.
//
// Write includes these fields even if they were never set. A binary that lacks such a field may skip it if it still has its
// initial value, because a binary that has the field restores that value when it is absent from a snapshot. Checking for zero is
// not enough, since the initial value may be nonzero.
//
// The digests ignore notes, so they depend neither on the format level nor on what other fields share.
type Initial map[string]string

// RootPosition is the position of the state itself.
const RootPosition = "."

// FieldPosition returns the position of a field of the struct at the position of.
func FieldPosition(of string, field int) string {
	if of == RootPosition {
		of = ""
	}
	return of + "." + strconv.Itoa(field)
}

// Initial returns the digests of a new state, which must be addressable. It returns nil if the state cannot be encoded.
func (t *Type) Initial(v reflect.Value) Initial {
	all := digests{}
	e := encoder{isState: true}
	if t.digestFields(&e, address(v), RootPosition, all); e.err != nil {
		return nil
	}
	initial := Initial{}
	for position := range all {
		initial[position] = all.sum(position)
	}
	return initial
}

// ChangedSince returns the positions whose initial value differs from before. Only leaf positions are compared, because a struct may
// have gained a field.
func (i Initial) ChangedSince(before Initial) (positions []string) {
	for position, was := range before {
		if now := i[position]; now != "" && now != was && i[FieldPosition(position, 0)] == "" {
			positions = append(positions, position)
		}
	}
	slices.Sort(positions)
	return positions
}

func (t *Type) digestFields(e *encoder, at unsafe.Pointer, position string, all digests) {
	if t.kind == KindArray && (t.elem.kind == KindStruct || t.elem.kind == KindArray) {
		for i := range t.goType.Len() {
			t.elem.digestFields(e, unsafe.Add(at, uintptr(i)*t.elem.size), position, all)
		}
	}
	for i, f := range t.fields {
		at, position := unsafe.Add(at, f.offset), FieldPosition(position, i)
		e.w, e.out = all.of(position), e.out[:0]
		f.encode(e, at)
		_, _ = e.w.Write(e.out) // a hash never fails
		f.digestFields(e, at, position, all)
	}
}

// digests hashes encoded fields by their positions.
type digests map[string]hash.Hash

func (d digests) of(position string) hash.Hash {
	if d[position] == nil {
		d[position] = sha256.New()
	}
	return d[position]
}

func (d digests) sum(position string) string { return hex.EncodeToString(d[position].Sum(nil)[:16]) }

// Skipping wraps r so that [Type.Read] accepts unknown fields, provided that they have the initial values recorded in dropped.
func Skipping(r io.Reader, dropped Initial) io.Reader { return skipping{r, newSkipper(dropped)} }

type skipping struct {
	io.Reader
	skipper *skipper
}

// skipper skips unknown state fields and verifies that they have their initial values.
//
// The elements of an array add to one digest per position, so the verification is possible only after the whole state is decoded.
type skipper struct {
	dropped  Initial
	skipped  digests
	position string // position of the struct being decoded
}

func newSkipper(dropped Initial) *skipper {
	return &skipper{dropped: dropped, skipped: digests{}, position: RootPosition}
}

func (u *skipper) skip(d *decoder, position string) { d.consume(u.skipped.of(position)) }

// changed returns the positions of the skipped fields that differ from their initial values. Call it after decoding the state.
func (u *skipper) changed() (positions []string) {
	if u == nil {
		return nil
	}
	for position := range u.skipped {
		if u.skipped.sum(position) != u.dropped[position] {
			positions = append(positions, position)
		}
	}
	slices.Sort(positions)
	return positions
}

// decodeInPlace is like decodeStruct, for a struct that is restored in place and may have fields to skip.
func (t *Type) decodeInPlace(d *decoder, at unsafe.Pointer) {
	u, count := d.skipper, d.expect(majorArray, t)
	of := u.position
	for i := 0; uint64(i) < count && d.err == nil; i++ {
		switch u.position = FieldPosition(of, i); {
		case i < len(t.fields):
			t.fields[i].decode(d, unsafe.Add(at, t.fields[i].offset))
		case u.dropped[u.position] != "":
			u.skip(d, u.position)
		default:
			d.fail("%v has %d fields in this binary, but the encoded value has %d", t.goType, len(t.fields), count)
		}
	}
	u.position = of
}
