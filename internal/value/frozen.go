package value

import (
	"errors"
	"io"
	"reflect"
	"runtime"
	"slices"
	"unsafe"
)

// Frozen is a state as it was at one moment. One goroutine may write it, once, while commands change the state.
type Frozen struct {
	freezer *Freezer
	parts   []func(*encoder) // each appends the next piece of the encoding
	guards  []*Guard
	fields  fieldBuffer
	past    *past
	cleanup runtime.Cleanup // closes the guards if Close is never called
	outside []func()        // each adds the references of one of the fields to past
}

// Freeze freezes v, which must be addressable. It returns nil if the state is too large for that in a part that is not a Sorted
// map, or ever was. An error of encoding is left for Write.
func (f *Freezer) Freeze(v reflect.Value) *Frozen {
	if f.hasGivenUp.Load() {
		return nil
	}
	z := &Frozen{freezer: f, past: &past{known: map[reference]oldValue{}}}
	z.addState(v)
	if z.fields.isFull {
		z.Close()
		f.giveUp(z.fields.largest, "the slices, maps and pointers outside Maps use more than "+mebibytes(fieldBytesMax),
			"store this data in a statemachine.Map that is not reached through a pointer or a slice")
		return nil
	}
	if len(z.guards) > 0 { // the state refers to the guards and not to z, so the collector finds a z that was abandoned
		z.cleanup = runtime.AddCleanup(z, func(guards []*Guard) { go closeGuards(guards) }, z.guards)
	}
	return z
}

// Write writes what [Type.Write] would have written at the freeze.
func (z *Frozen) Write(w io.Writer) error {
	defer runtime.KeepAlive(z)
	e := encoder{w: w, isState: true}
	for i := 0; i < len(z.parts) && e.err == nil; i++ {
		z.parts[i](&e)
	}
	if e.err == nil {
		_, e.err = w.Write(e.out)
	}
	return e.err
}

// Close ends the work that commands do for z.
func (z *Frozen) Close() {
	z.cleanup.Stop()
	closeGuards(z.guards)
}

func (z *Frozen) addState(v reflect.Value) {
	f := z.freezer
	if f.LockForRead() { // an earlier frozen state is still open
		defer f.Unlock()
	}
	z.add(f.state, address(v), f.state.goType.String(), 0)
	if len(z.guards) > 0 && !z.fields.isFull { // a command gets these fields unnoticed, and elements may share their memory
		for _, keep := range z.outside {
			keep()
		}
	}
	z.past, z.outside = nil, nil
}

// add freezes a variable that the state contains directly, depth structs and arrays deep.
func (z *Frozen) add(t *Type, at unsafe.Pointer, path string, depth int) {
	switch {
	case z.fields.isFull:
	case t.isPlain():
		plain := addressable(t.variable(at))
		z.parts = append(z.parts, func(e *encoder) { t.encode(e, address(plain)) })
	case t.kind == kindStruct:
		z.parts = append(z.parts, func(e *encoder) { e.head(majorArray, uint64(len(t.fields))) })
		for _, f := range t.fields {
			z.add(f.Type, unsafe.Add(at, f.offset), t.pathOf(path, f), depth+1)
		}
	case t.kind == kindArray && t.hasCopied():
		z.parts = append(z.parts, func(e *encoder) { e.head(majorArray, uint64(t.goType.Len())) })
		for i := range t.goType.Len() {
			z.add(t.elem, unsafe.Add(at, uintptr(i)*t.elem.size), path+"[]", depth+1)
		}
	case t.isCopied() && t.elem.isPlain():
		s := t.sorted(at).Copy()
		z.parts = append(z.parts, func(e *encoder) {
			e.isShort = true
			t.encodeSorted(e, s)
			e.isShort = false
		})
	case t.isCopied():
		g := z.newGuard(t, at, path, depth+1)
		z.guards = append(z.guards, g)
		z.parts = append(z.parts, func(e *encoder) {
			if g.write(e); g == z.guards[len(z.guards)-1] { // until then, a map that is written may share memory with a later one
				z.Close()
			}
		})
	default:
		encoded, err := z.fields.encode(t, at, path, depth)
		z.outside = append(z.outside, func() { z.past.keep(&encoder{isState: true, depth: depth}, t, at) })
		z.parts = append(z.parts, func(e *encoder) {
			e.out = append(e.out, encoded...)
			e.fail(err)
		})
	}
}

// isCopied reports whether the type is a Sorted map that is frozen by a copy of its tree. A Guard needs keys that can be told apart,
// and a float type with MarshalText may be NaN.
func (t *Type) isCopied() bool {
	if t.kind != kindSorted {
		return false
	}
	key := t.key.goType.Kind()
	return t.elem.isPlain() || key != reflect.Float32 && key != reflect.Float64
}

// hasCopied reports whether the type isCopied, or contains such a type directly in a struct or an array.
func (t *Type) hasCopied() bool {
	if t.kind == kindArray {
		return t.elem.hasCopied()
	}
	return t.isCopied() || slices.ContainsFunc(t.fields, func(f field) bool { return f.hasCopied() })
}

// fieldBuffer holds the encoded fields of a frozen state, up to fieldBytesMax.
type fieldBuffer struct {
	bytes        []byte
	isFull       bool
	largest      string // the path of the largest field
	largestBytes int
}

var errFull = errors.New("value: too large to encode in memory")

// encode adds a field, and returns its encoding.
func (b *fieldBuffer) encode(t *Type, at unsafe.Pointer, path string, depth int) ([]byte, error) {
	start := len(b.bytes)
	e := encoder{w: b, isState: true, limit: fieldBytesMax, depth: depth}
	if t.encode(&e, at); e.err == nil {
		_, e.err = b.Write(e.out)
	}
	size := len(b.bytes) - start
	if b.isFull = e.err == errFull; b.isFull {
		size = fieldBytesMax - start // at least
	}
	if size > b.largestBytes {
		b.largest, b.largestBytes = path, size
	}
	return b.bytes[start:], e.err
}

func (b *fieldBuffer) Write(p []byte) (int, error) {
	if len(b.bytes)+len(p) > fieldBytesMax {
		return 0, errFull
	}
	b.bytes = append(b.bytes, p...)
	return len(p), nil
}

// isTooLong fails if a list or a map has too many elements for the limit, before any time is spent on them. An entry of a map counts
// as 16 bytes, because a Go map is sorted before its first byte is written.
func (e *encoder) isTooLong(t *Type, count int) bool {
	most := e.limit
	if t.key != nil {
		most /= 16
	}
	if e.limit == 0 || count <= most {
		return false
	}
	e.fail(errFull)
	return true
}
