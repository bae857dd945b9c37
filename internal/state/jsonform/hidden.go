package jsonform

import "github.com/connectraft/connect/internal/state/value"

// HasHidden reports whether the encoding of a value can contain a field that json:"-" hides from
// HTTP clients.
func (t *Type) HasHidden() bool { return t.hides(modeDefault, map[formKey]bool{}) }

// hides implements HasHidden for a part of a value. t may be nil.
func (t *Type) hides(mode formMode, seen map[formKey]bool) bool {
	if t == nil || seen[formKey{t, mode}] {
		return false
	}
	seen[formKey{t, mode}] = true

	if t.kind == value.KindBinary { // MarshalBinary may write any field
		return mode != modePlain && hasHidden(t.goType)
	}
	for _, f := range t.fields {
		declared := t.goType.Field(f.index)
		inner := mode.within(declared)
		isHiddenHere := inner != modePlain && isHidden(declared)
		if isHiddenHere || f.hides(inner, seen) {
			return true
		}
	}
	return t.key.hides(mode, seen) || t.elem.hides(mode, seen)
}
