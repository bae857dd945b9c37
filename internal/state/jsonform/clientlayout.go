package jsonform

import "github.com/connectraft/connect/internal/state/value"

// ClientLayout returns the layout of a result of Of with Part.JSONForm and Part.JSONFields, which do
// not affect stored values. Hidden fields have the name "-", and a type has the form "json" if its
// methods change its form. A key, a hidden field and a field with a form tag contain neither mark.
func (t *Type) ClientLayout(d Direction) value.Layout {
	b := layoutBuilder{direction: d, added: map[formKey]int{}}
	b.add(t, modeDefault)
	return b.layout
}

// layoutBuilder implements ClientLayout. A type has one part for each mode in which it occurs.
type layoutBuilder struct {
	direction Direction
	layout    value.Layout
	added     map[formKey]int
}

// add returns the index of a type in the layout. Only modeDefault has marks.
func (b *layoutBuilder) add(t *Type, mode formMode) int {
	if at, ok := b.added[formKey{t, mode}]; ok {
		return at
	}
	at, p := len(b.layout), *t.part
	b.added[formKey{t, mode}], b.layout = at, append(b.layout, p)

	p.Of, p.JSONForm = nil, b.jsonForm(t, mode)
	if t.key != nil {
		p.Of = append(p.Of, b.add(t.key, modePlain))
	}
	if t.key != nil || p.IsList() {
		p.Of = append(p.Of, b.add(t.elem, mode))
	}
	for _, f := range t.fields {
		inner := modePlain
		switch declared := t.goType.Field(f.index); {
		case mode.within(declared) != modeDefault:
		case !isHidden(declared):
			inner = modeDefault
		case b.direction == Output || f.tag.inURL == "" || value.IsURLTag(f.tag.inURL): // not a user or roles field
			f.name = "-"
		}
		p.Of = append(p.Of, b.add(f.Type, inner))
		p.JSONFields = append(p.JSONFields, value.JSONField{Name: f.name, IsQuoted: f.quotedType() != nil,
			IsOptional: f.tag.omitEmpty || f.tag.omitZero, IsStandard: f.tag.inURL == JSONTag})
	}
	b.layout[at] = p
	return at
}

// jsonForm distinguishes types that have the same binary encoding but different JSON encodings.
func (b *layoutBuilder) jsonForm(t *Type, mode formMode) string {
	switch {
	case mode == modeDefault && (b.direction.changes(t) || b.direction.changesKey(t.key)):
		return "json"
	case t.isText:
		return "text"
	case t.kind == value.KindDuration:
		return "duration"
	case t.kind == value.KindPointer:
		return "pointer"
	}
	return ""
}
