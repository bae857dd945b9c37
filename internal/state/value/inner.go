package value

import (
	"encoding/binary"
	"slices"
	"unsafe"
)

// An inner pointer refers to a part of the struct or array that contains the pointer itself, as
// after o.Modified = &o.Created. That owner is the state, or the target of another pointer. An element
// of a slice is no owner, because its capacity decides whether append has moved it.
//
// Unlike sharing, inner pointers are also preserved in the rows on disk.
//
// The note of an inner pointer is a byte string. It has a uvarint for each field or element on the
// path from the owner to the target. These are positions, so a struct may gain fields.

// owner is the innermost variable that may contain inner pointers. The zero value contains nothing.
type owner struct {
	of      *Type
	at      unsafe.Pointer
	isState bool
}

func (o *owner) contains(at unsafe.Pointer) bool {
	return o.of != nil && uintptr(at)-uintptr(o.at) < o.of.size
}

// isFieldOfState reports whether a variable is stored inline in the state.
func (o *owner) isFieldOfState(at unsafe.Pointer) bool { return o.isState && o.contains(at) }

// appendPath appends the path to a variable of the owner that a pointer of class c can refer to, and
// reports whether there is one at target.
func (o *owner) appendPath(path []byte, c *class, target unsafe.Pointer) (_ []byte, isFound bool) {
	for t, offset := o.of, uintptr(target)-uintptr(o.at); ; {
		i := slices.IndexFunc(t.fields, func(f field) bool { return offset-f.offset < f.size })
		switch {
		case i >= 0:
			t, offset = t.fields[i].Type, offset-t.fields[i].offset
		case t.kind == KindArray:
			i, t, offset = int(offset/t.elem.size), t.elem, offset%t.elem.size
		default:
			return nil, false
		}

		path = binary.AppendUvarint(path, uint64(i))
		if offset == 0 && t.pointerClass == c {
			return path, true
		}
	}
}

// follow returns the variable at the end of a path, or nil unless a pointer of class c can refer to it.
func (o *owner) follow(path []byte, c *class) unsafe.Pointer {
	t, at := o.of, o.at
	for len(path) > 0 {
		i, length := binary.Uvarint(path)
		switch {
		case length <= 0:
			return nil
		case i < uint64(len(t.fields)):
			t, at = t.fields[i].Type, unsafe.Add(at, t.fields[i].offset)
		case t.kind == KindArray && i < uint64(t.goType.Len()):
			t, at = t.elem, unsafe.Add(at, uintptr(i)*t.elem.size)
		default:
			return nil
		}
		path = path[length:]
	}

	if t.pointerClass != c {
		return nil
	}
	return at
}

// isInner reports whether a variable is an inner pointer that the encoding preserves.
func (e *encoder) isInner(t *Type, at unsafe.Pointer) bool {
	mayBeInner := e.notes == AllNotes && t.kind == KindPointer && t.class != nil
	if !mayBeInner || !e.owner.contains(at) || !e.owner.contains(*t.target(at)) {
		return false
	}
	_, hasPath := e.owner.appendPath(make([]byte, 0, 8), t.class, *t.target(at))
	return hasPath
}

// enterTarget makes the target of a pointer the owner, unless it is a part of the current one. The
// caller restores e.owner.
func (e *encoder) enterTarget(t *Type, at unsafe.Pointer) {
	if t.kind == KindPointer && !e.isInner(t, at) {
		e.owner = owner{of: t.elem, at: *t.target(at)}
	}
}

func (e *encoder) noteInner(t *Type, at unsafe.Pointer) {
	path, _ := e.owner.appendPath(make([]byte, 0, 8), t.class, *t.target(at))
	e.startNote()
	e.bytes(path)
}

// decodeOwner decodes the new target of a pointer.
func (t *Type) decodeOwner(d *decoder, at unsafe.Pointer) {
	if !d.isState || !t.hasTargets {
		t.decode(d, at)
		return
	}

	outer := d.owner
	d.owner = owner{of: t, at: at}
	t.decode(d, at)
	d.owner = outer
}

// decodeInner decodes the pointer that follows a note with a path. The result is a copy if the types
// have changed.
func (t *Type) decodeInner(d *decoder, at unsafe.Pointer, path []byte) {
	mayFollow := !d.ignoresPaths && t.class != nil && d.recording == nil // a recorded entry needs its checks
	if mayFollow && d.owner.contains(at) {
		if target := d.owner.follow(path, t.class); target != nil {
			d.consume(nil)
			*t.target(at) = target
			return
		}
	}

	outer := d.ignoresPaths
	d.ignoresPaths = true // the paths in the copy start at the original's owner
	t.decode(d, at)
	d.ignoresPaths = outer
}
