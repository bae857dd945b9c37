package value

import (
	"bytes"
	"errors"
	"fmt"
	"reflect"
	"unsafe"

	"github.com/connectraft/connect/internal/system/memory"
)

// checkBytesMax is the largest encoding that is checked if memory is scarce, or if the check needs a deep
// copy. It also limits the copy of an initial value.
const checkBytesMax = 256 << 10

// expansion estimates the bytes that an unmarshaler allocates for each byte of input.
const expansion = 16

// ReadBack finds structs with custom marshalers that [Type.Read] restores in place, and that reject their own output. The encoder
// cannot check those by unmarshaling into a zero value, because they may depend on what the state's constructor has set.
//
// A check unmarshals into a deep copy of the struct's initial value, and never calls the constructor,
// whose last result must remain the live state. A value that cannot be copied is not checked, because
// its unmarshaler may hang on a zero value.
type ReadBack struct {
	parts    []part
	isLinked bool // an earlier struct could not be copied, so its unmarshaler may modify a later one
}

// part is a struct that is read in place.
type part struct {
	*Type
	offset    uintptr
	path      string
	isChecked bool
	isCertain bool          // a restore unmarshals into exactly the value initial
	initial   reflect.Value // a deep copy of its value in a new state
}

// NewReadBack returns the check for states that start like first.
func (t *Type) NewReadBack(first any) *ReadBack {
	r := new(ReadBack)
	r.add(part{Type: t, path: t.goType.String(), isChecked: true}, reflect.ValueOf(first).Elem())
	return r
}

// add appends p, or the parts that it consists of.
func (r *ReadBack) add(p part, state reflect.Value) {
	switch {
	case p.size == 0: // its unmarshaler can only change something outside the state
	case p.kind == KindStruct:
		for _, f := range p.fields {
			isChecked := p.isChecked && !f.hasUncheckedTag
			r.add(part{Type: f.Type, offset: p.offset + f.offset, path: p.pathOf(p.path, f), isChecked: isChecked}, state)
		}
	case p.kind == KindArray && p.hasInlineCustom:
		for i := range uintptr(p.goType.Len()) {
			r.add(part{Type: p.elem, offset: p.offset + i*p.elem.size, path: p.path, isChecked: p.isChecked}, state)
		}
	case p.hasInlineCustom && p.isReadInPlace():
		if p.fieldsForm != nil && !p.variable(p.in(state)).IsZero() {
			p.fieldsForm.isPreset = true
		}
		initial, hasReferences := deepCopy(p.variable(p.in(state)), state, checkBytesMax)
		p.initial, p.isCertain = initial, !hasReferences && !r.isLinked
		if initial.IsValid() {
			r.parts = append(r.parts, p)
		} else {
			r.isLinked = true
		}
	}
}

// Check returns an error if a restore of the state v would fail. It requires exclusive access to the state.
func (r *ReadBack) Check(v reflect.Value) error {
	for i := range r.parts {
		if err := r.parts[i].readBack(v); err != nil {
			return err
		}
	}
	return nil
}

// in returns the address of the part in a state.
func (p part) in(state reflect.Value) unsafe.Pointer { return unsafe.Add(address(state), p.offset) }

// readBack marshals the part of a state and unmarshals it, unless it has ever been too large. It ignores an error of the marshaler,
// which the encoder reports.
func (p *part) readBack(state reflect.Value) error {
	if !p.isChecked {
		return nil
	}
	encoded, err := p.marshal(p.in(state))
	isSmall := len(encoded) <= checkBytesMax
	fitsPause := len(encoded) <= waitBytesMax // marshaling more than that twice would double the pause of every snapshot
	p.isChecked = isSmall || (p.isCertain && fitsPause)
	if err != nil || !p.isChecked {
		return nil
	}
	if !isSmall && int64(len(encoded))*expansion > memory.Spare() {
		return nil
	}

	err = p.readIntoCopy(p.initial, state, encoded)
	if err == nil || (!p.isCertain && p.isCopyAtFault(state, encoded)) {
		return nil
	}
	return p.unloadableError(p.path, encoded, err)
}

// isCopyAtFault reports whether the copy of the initial value, and not the encoding, may have caused a failure.
func (p *part) isCopyAtFault(state reflect.Value, encoded []byte) bool {
	// The unmarshaler may need something that has changed since the start, such as a shared map.
	if err := p.readIntoCopy(p.variable(p.in(state)), state, encoded); err == nil {
		return true
	}

	// It may also compare pointers, and then rejects even the initial value.
	initial, err := p.marshal(address(p.initial))
	return err == nil && p.readIntoCopy(p.initial, state, initial) != nil
}

// readIntoCopy unmarshals into a deep copy of v.
func (p *part) readIntoCopy(v, state reflect.Value, encoded []byte) error {
	to, _ := deepCopy(v, state, expansion*checkBytesMax)
	if !to.IsValid() {
		return errors.ErrUnsupported
	}
	// encoded may alias the state, and an unmarshaler may modify its input.
	return p.read(address(to), bytes.Clone(encoded), true)
}

// unloadableError describes a value at path whose unmarshaler has returned err for its own encoding.
func (t *Type) unloadableError(path string, encoded []byte, err error) error {
	return fmt.Errorf("value: a %v in %s does not read %.64q, which it has written; "+
		"write a valid value, or fix its unmarshal method: %w", t.goType, path, encoded, err)
}
