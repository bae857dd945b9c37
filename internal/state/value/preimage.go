package value

import (
	"reflect"
	"slices"
	"sync"
	"unsafe"

	"github.com/connectraft/connect/internal/engine/contract"
)

// preimages stores, for each reference that a command has accessed since a freeze, its encoding at the time of the freeze.
// Several elements may share a reference, so a write through one affects them all. Element encoders therefore check here first.
//
// Overlapping but unequal references are not detected, such as a subslice, or a pointer to a field or slice element.
type preimages struct {
	mu    sync.Mutex // a command may read a Map from several goroutines
	known map[reference]preimage

	notes Notes
	// copied holds the Go maps that Freezer.Copy has copied from an exact state. They have no preimages.
	copied []uintptr
}

// reference identifies the memory that a variable points to.
//
// It is a key of preimages.known, where at keeps its target alive, so that a new allocation cannot take the same address.
type reference struct {
	of     *Type
	at     unsafe.Pointer // target of a pointer, slice, Go map or Sorted
	length int            // slices only
	memory string         // raw bytes of a custom-marshaled value, whose pointers are opaque
}

// preimage is the encoding of a reference at the time of the freeze. encoded aliases the output of the encoder that was passed to
// keep, so that buffer must not be reused. height lets an element that has the reference at another depth enforce stateDepthMax.
type preimage struct {
	encoded []byte
	height  int32 // nesting depth below the reference
	isZero  bool  // Sorted and custom-marshaled types only
	// marks and base are those of an [encoded].
	marks []mark
	base  int
}

// cowState is an encoder's state for reading and recording preimages.
type cowState struct {
	preimages   *preimages
	isRecording bool // record references that have no preimage yet
	found       []span
	deepest     int // maximum depth within the current reference
}

// span is a reference that was encoded into out[base:end], and that contains the marks from firstMark to endMark.
type span struct {
	reference
	preimage
	end, firstMark, endMark int
}

// keep encodes a variable as of the freeze, before a command accesses it, and returns the number of preimages added. e must not
// have a writer.
func (p *preimages) keep(e *encoder, t *Type, at unsafe.Pointer) int {
	r := &cowState{preimages: p, isRecording: true}
	e.cowState, e.notes, e.sharing = r, p.notes, deferredSharing(p.notes)
	t.encode(e, at)
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, s := range r.found {
		s.encoded, s.marks = e.out[s.base:s.end], e.marks()[s.firstMark:s.endMark]
		p.known[s.reference] = s.preimage
	}
	return len(r.found)
}

// find returns the preimage of a reference. The snapshot's writer needs no further lock, because the
// Freezer's excludes the commands that record.
func (r *cowState) find(ref reference) (preimage, bool) {
	if r.isRecording {
		r.preimages.mu.Lock()
		defer r.preimages.mu.Unlock()
	}
	old, ok := r.preimages.known[ref]
	return old, ok
}

// preimageAt returns the preimage of a variable's reference, if it has one. r may be nil.
func (r *cowState) preimageAt(t *Type, at unsafe.Pointer) (old preimage, isPreserved bool) {
	if r == nil {
		return old, false
	}
	if ref, isReference := t.referenceAt(at); isReference {
		old, isPreserved = r.find(ref)
	}
	return old, isPreserved
}

// encode is like encodeReferent, but uses the preimage if there is one.
func (r *cowState) encode(e *encoder, t *Type, at unsafe.Pointer) {
	ref, ok := t.referenceAt(at)
	if !ok {
		t.encodeReferent(e, at)
		return
	}
	if old, ok := r.find(ref); ok {
		if r.deepest = max(r.deepest, e.depth+int(old.height)); r.deepest > stateDepthMax {
			e.fail(errStateDepth)
		}
		e.appendEncoded(encoded{old.encoded, old.marks, old.base})
		return
	}
	if t.kind == KindMap && slices.Contains(r.preimages.copied, uintptr(ref.at)) {
		e.fail(contract.ErrCopyIsShared)
	}
	start, firstMark, outer := len(e.out), len(e.marks()), r.deepest
	r.deepest = e.depth
	if t.encodeReferent(e, at); r.isRecording && e.err == nil {
		r.add(e, t, at, ref, start, firstMark)
	}
	r.deepest = max(r.deepest, outer)
}

// add is separate from encode to keep the recursive stack frame small.
func (r *cowState) add(e *encoder, t *Type, at unsafe.Pointer, ref reference, start, firstMark int) {
	isZero := (t.hasPointers || t.kind == KindSorted) && t.isZero(at, &encoder{isState: true})
	old := preimage{height: int32(r.deepest - e.depth), isZero: isZero, base: start}
	r.found = append(r.found, span{ref, old, len(e.out), firstMark, len(e.marks())})
}

// wasZero reports whether a custom-marshaled value was zero at the freeze, if it has a preimage. r may be nil.
func (r *cowState) wasZero(t *Type, at unsafe.Pointer) (isZero, isKnown bool) {
	if r == nil || !t.hasPointers {
		return false, false
	}
	if r.isRecording { // a trailing zero field is not encoded, but still needs a preimage
		r.preimages.keep(&encoder{isState: true, omitsZeros: true}, t, at)
	}
	old, isKnown := r.preimageAt(t, at)
	return old.isZero, isKnown
}

// referenceAt returns a variable's reference, or false if it points to no mutable memory.
func (t *Type) referenceAt(at unsafe.Pointer) (reference, bool) {
	switch t.kind {
	case KindPointer, KindMap:
		to := *(*unsafe.Pointer)(at)
		return reference{of: t.elem, at: to}, to != nil
	case KindSorted:
		return reference{of: t, at: *t.target(at)}, *t.target(at) != nil
	case KindSlice, KindBytes:
		length := len(*(*[]byte)(at)) // all slices have the same header
		return reference{of: t.elem, at: *(*unsafe.Pointer)(at), length: length}, length > 0
	}
	if !t.hasPointers {
		return reference{}, false
	}
	memory := make([]byte, 0, 128)
	for _, part := range t.unpadded() {
		memory = append(memory, unsafe.Slice((*byte)(at), t.size)[part.start:part.end]...)
	}
	return reference{of: t, memory: string(memory)}, true
}

// extent is a range of bytes in a variable.
type extent struct{ start, end uintptr }

// appendUnpadded appends the byte ranges of a type at offset. It excludes padding, which a copy need not preserve.
func appendUnpadded(dst []extent, t reflect.Type, offset uintptr) []extent {
	switch last := len(dst) - 1; {
	case t.Kind() == reflect.Struct:
		for f := range t.Fields() {
			if f.Name != "_" {
				dst = appendUnpadded(dst, f.Type, offset+f.Offset)
			}
		}
	case t.Kind() == reflect.Array:
		for i := range t.Len() {
			dst = appendUnpadded(dst, t.Elem(), offset+uintptr(i)*t.Elem().Size())
		}
	case last >= 0 && dst[last].end == offset:
		dst[last].end += t.Size()
	default:
		dst = append(dst, extent{offset, offset + t.Size()})
	}
	return dst
}

// hasPointers reports whether copies of a value of type t can share mutable memory.
func hasPointers(t reflect.Type) bool {
	switch t.Kind() {
	case reflect.Struct:
		for f := range t.Fields() {
			if hasPointers(f.Type) {
				return true
			}
		}
	case reflect.Array:
		return hasPointers(t.Elem())
	case reflect.Pointer, reflect.Slice, reflect.Map, reflect.Interface, reflect.UnsafePointer:
		return true
	}
	return false
}
