package value

import (
	"errors"
	"io"
	"reflect"
	"runtime"
	"unsafe"

	"github.com/connectraft/connect/internal/engine/contract"
)

// Frozen is a point-in-time view of a state. It can be written once, concurrently with commands.
//
// Invariants:
//
//   - parts is in encoding order. A part reads a private copy, a cloned tree or a Guard. Only a Guard can reach memory that
//     commands modify, so only it takes the Freezer's lock.
//   - All guards stay open until the last one is written, because an element of a later map may share memory with an earlier one.
//   - preimages and outside are nil once Freeze has returned. The guards then own the preimages, so closing them frees that
//     memory.
type Frozen struct {
	freezer   *Freezer
	parts     []func(*encoder) // each appends the next piece of the encoding
	scans     []func(*encoder) // the first pass over the parts with references; see scan.go
	guards    []*Guard
	fields    fieldBuffer
	start     encoder // has the notes and the sharing of the state at the freeze
	preimages *preimages
	cleanup   runtime.Cleanup // closes the guards if Close is never called
	outside   []func()        // each saves the preimages of one field outside the Sorted maps
	copies    mapCopies       // set only by Freezer.Copy
	release   func()          // ends the reservation of the copies; may be nil
}

// Freeze returns a view of v, which must be addressable. It returns nil if the data outside Sorted maps is too large, or if the
// Freezer is disabled. Encoding errors are deferred to Write.
func (f *Freezer) Freeze(v reflect.Value) *Frozen {
	if f.mode.Load() != modeFreeze {
		return nil
	}
	return f.freeze(new(Frozen), v, modeCopy)
}

// freeze makes z a view of v, and returns it. If the fields are too large, it closes z, raises the mode to fallback, and returns nil.
func (f *Freezer) freeze(z *Frozen, v reflect.Value, fallback int32) *Frozen {
	z.freezer, z.start = f, f.state.Outline(v).newEncoder()
	z.preimages = &preimages{known: map[reference]preimage{}, notes: f.state.notes}
	z.addState(v)
	if z.fields.isFull {
		z.Close()
		f.disable(fallback, z.fields.largest, "the slices, maps and pointers outside Maps use more than "+mebibytes(fieldBytesMax),
			"store this data in a statemachine.Map that is not reached through a pointer or a slice")
		return nil
	}
	if len(z.guards) > 0 { // the state references the guards but not z, so an abandoned z is garbage collected
		z.cleanup = runtime.AddCleanup(z, func(guards []*Guard) { go closeGuards(guards) }, z.guards)
	}
	return z
}

// Write encodes the state as of the freeze, in the format of [Type.Write].
func (z *Frozen) Write(w io.Writer) error {
	defer runtime.KeepAlive(z)
	err := writeState(w, z.start, inOrder(z.scans), inOrder(z.parts))
	if err == contract.ErrCopyIsShared {
		z.freezer.disable(modeBlock, z.freezer.state.goType.String(),
			"an element of a Map shares a Go map with a large field", "store the data in a statemachine.Map")
	}
	return err
}

// inOrder returns a function that runs steps until one fails.
func inOrder(steps []func(*encoder)) func(*encoder) {
	return func(e *encoder) {
		for i := 0; i < len(steps) && e.err == nil; i++ {
			steps[i](e)
		}
	}
}

// Close releases the view, so that commands stop preserving elements for it.
//
// It may be repeated. The caller must not hold the Freezer's lock, and Write must not run concurrently or afterwards.
func (z *Frozen) Close() {
	z.cleanup.Stop()
	closeGuards(z.guards)
	for _, c := range z.copies { // after a failed Write, the caller may still refer to z
		c.entries = reflect.Value{}
	}
	if z.release != nil {
		z.release()
	}
}

func (z *Frozen) addState(v reflect.Value) {
	f := z.freezer
	if f.LockForRead() { // an earlier frozen state is still open
		defer f.Unlock()
	}
	z.add(f.state, address(v), f.state.goType.String(), nil, 0)
	if len(z.guards) > 0 && !z.fields.isFull { // accesses to these fields are not intercepted, and elements may alias them
		for _, keep := range z.outside {
			keep()
		}
	}
	for _, c := range z.copies {
		if z.start.sharing != nil {
			z.preimages.copied = append(z.preimages.copied, c.entries.Pointer())
		}
	}
	z.preimages, z.outside = nil, nil
}

// add freezes a variable that is stored inline in the state, at the given nesting depth. For in, see encoder.field.
func (z *Frozen) add(t *Type, at unsafe.Pointer, path string, in *field, depth int) {
	z.parts = append(z.parts, func(e *encoder) { e.field = in })
	switch {
	case z.fields.isFull:
	case t.isPlain():
		plain := Addressable(t.variable(at))
		z.parts = append(z.parts, func(e *encoder) { t.encode(e, address(plain)) })
	case t.kind == KindStruct:
		z.parts = append(z.parts, func(e *encoder) { e.head(majorArray, uint64(len(t.fields))) })
		for i, f := range t.fields {
			z.add(f.Type, unsafe.Add(at, f.offset), t.pathOf(path, f), in.enter(&t.fields[i]), depth+1)
		}
	case t.kind == KindMap && z.copies[at] != nil:
		m := t.markOf(at, in)
		visit := func(e *encoder) { e.visit(m) }
		z.scans, z.parts = append(z.scans, visit), append(z.parts, visit, z.copies[at].write)
	case t.kind == KindArray && t.findInline((*Type).isCopied) != nil:
		z.parts = append(z.parts, func(e *encoder) { e.head(majorArray, uint64(t.goType.Len())) })
		for i := range t.goType.Len() {
			z.add(t.elem, unsafe.Add(at, uintptr(i)*t.elem.size), path+"[]", in, depth+1)
		}
	case t.isCopied() && t.elem.isPlain():
		s := t.sorted(at).Copy()
		z.parts = append(z.parts, func(e *encoder) {
			e.omitsZeros = true
			t.encodeSorted(e, s)
			e.omitsZeros = false
		})
	case t.isCopied():
		g := z.newGuard(t, at, path, in, depth+1)
		z.guards, z.scans = append(z.guards, g), append(z.scans, g.scan)
		z.parts = append(z.parts, func(e *encoder) {
			if g.write(e); g == z.guards[len(z.guards)-1] { // close only after the last map, because it may alias earlier ones
				closeGuards(z.guards)
			}
		})
	default:
		start := encoder{isState: true, notes: z.start.notes, owner: z.start.owner, depth: depth, field: in}
		piece, err := z.fields.encode(start, t, at, path)
		z.outside = append(z.outside, func() { z.preimages.keep(&start, t, at) })
		z.scans = append(z.scans, func(e *encoder) {
			for _, m := range piece.marks {
				e.visit(m)
			}
		})
		z.parts = append(z.parts, func(e *encoder) {
			e.fail(err)
			e.appendEncoded(piece)
		})
	}
}

// isCopied reports whether t is a Sorted map that is frozen by cloning its tree. A Guard needs comparable keys, which excludes
// float types with MarshalText because of NaN.
func (t *Type) isCopied() bool {
	if t.kind != KindSorted {
		return false
	}
	key := t.key.goType.Kind()
	return t.elem.isPlain() || key != reflect.Float32 && key != reflect.Float64
}

// fieldBuffer holds the encoded fields of a frozen state, up to fieldBytesMax.
type fieldBuffer struct {
	bytes        []byte
	isFull       bool
	largest      string // the path of the largest field
	largestBytes int
}

var errFull = errors.New("value: too large to encode in memory")

// encode adds a field, and returns its encoding. e is an unused encoder for the field's position.
func (b *fieldBuffer) encode(e encoder, t *Type, at unsafe.Pointer, path string) (encoded, error) {
	start := len(b.bytes)
	e.w, e.limit, e.sharing = b, fieldBytesMax, deferredSharing(e.notes)
	if t.encode(&e, at); e.err == nil {
		_, e.err = b.Write(e.out)
	}
	size := len(b.bytes) - start
	if b.isFull = e.err == errFull; b.isFull {
		size = fieldBytesMax - start // a lower bound
	}
	if size > b.largestBytes {
		b.largest, b.largestBytes = path, size
	}
	if e.err != nil {
		return encoded{}, e.err
	}
	return encoded{bytes: b.bytes[start:], marks: e.marks()}, nil
}

func (b *fieldBuffer) Write(p []byte) (int, error) {
	if len(b.bytes)+len(p) > fieldBytesMax {
		return 0, errFull
	}
	b.bytes = append(b.bytes, p...)
	return len(p), nil
}

// isTooLong fails early if a collection's length alone exceeds the size limit. A map entry counts as 16 bytes, because a Go map
// must be sorted before any of it is written.
func (e *encoder) isTooLong(t *Type, count int) bool {
	maxCount := e.limit
	if t.key != nil {
		maxCount /= 16
	}
	if e.limit == 0 || count <= maxCount {
		return false
	}
	e.fail(errFull)
	return true
}
