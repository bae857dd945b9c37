package value

import (
	"crypto/sha256"
	"encoding/hex"
	"hash"
	"io"
	"math"
	"reflect"
	"slices"
	"strconv"
	"unsafe"
)

// Initial has a digest of the value that each field has in a new state, by the position of the field: ".2.0" is the first field of
// the third. It covers the fields that [Type.Read] restores in place, which are those of the state and of the structs and arrays
// directly in it. The elements of an array share their positions, and a digest covers all of them.
//
// Write includes these fields even if they were never set. A program that lacks one may skip it if it has its initial value,
// because the program that has the field gives it that value again when a snapshot lacks it. Being zero is not enough: the initial
// value may be another one.
type Initial map[string]string

// rootPosition is the position of the state itself.
const rootPosition = "."

func fieldPosition(of string, field int) string {
	if of == rootPosition {
		of = ""
	}
	return of + "." + strconv.Itoa(field)
}

// Initial returns the digests of a new state, which must be addressable. It returns none if the state cannot be written.
func (t *Type) Initial(v reflect.Value) Initial {
	all := digests{}
	e := encoder{isState: true}
	if t.digestFields(&e, address(v), rootPosition, all); e.err != nil {
		return nil
	}
	initial := Initial{}
	for position := range all {
		initial[position] = all.sum(position)
	}
	return initial
}

// Renewed returns the positions that have another initial value than in before. A struct may have gained a field, so only the
// positions of its fields count.
func (i Initial) Renewed(before Initial) (positions []string) {
	for position, was := range before {
		if now := i[position]; now != "" && now != was && i[fieldPosition(position, 0)] == "" {
			positions = append(positions, position)
		}
	}
	slices.Sort(positions)
	return positions
}

func (t *Type) digestFields(e *encoder, at unsafe.Pointer, position string, all digests) {
	if t.kind == kindArray && (t.elem.kind == kindStruct || t.elem.kind == kindArray) {
		for i := range t.goType.Len() {
			t.elem.digestFields(e, unsafe.Add(at, uintptr(i)*t.elem.size), position, all)
		}
	}
	for i, f := range t.fields {
		at, position := unsafe.Add(at, f.offset), fieldPosition(position, i)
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

// Skipping returns a reader from which [Type.Read] accepts a state with fields that the type lacks, if they are in dropped and
// have those values.
func Skipping(r io.Reader, dropped Initial) io.Reader { return skipping{r, dropped} }

type skipping struct {
	io.Reader
	dropped Initial
}

// unset checks that the fields that a reader skips have their initial values.
type unset struct {
	dropped  Initial
	skipped  digests
	position string // of the struct that is being decoded
}

func newUnset(dropped Initial) *unset {
	return &unset{dropped: dropped, skipped: digests{}, position: rootPosition}
}

// unsetOf returns what checks the skipped fields of a state that is read from r; nil = none may be skipped.
func unsetOf(r io.Reader) *unset {
	if s, ok := r.(skipping); ok {
		return newUnset(s.dropped)
	}
	return nil
}

func (u *unset) skip(d *decoder, position string) { d.pass(u.skipped.of(position)) }

// changed returns the positions of the skipped fields that had other values, once the whole state is read.
func (u *unset) changed() (positions []string) {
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

// decodeInPlace is decodeStruct for a struct that is restored in place, and may have fields to skip.
func (t *Type) decodeInPlace(d *decoder, at unsafe.Pointer) {
	u, count := d.unset, d.expect(majorArray, t)
	of := u.position
	for i := 0; uint64(i) < count && d.err == nil; i++ {
		switch u.position = fieldPosition(of, i); {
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

// pass reads one item of any kind and any depth, and hashes it unless w is nil.
func (d *decoder) pass(w hash.Hash) {
	write := func(b []byte) {
		if w != nil {
			w.Write(b)
		}
	}
	var head []byte
	for items := uint64(1); items > 0 && d.err == nil; items-- {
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
