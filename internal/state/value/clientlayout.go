package value

import "slices"

// ClientLayout returns the layout of the type with Part.JSONForm and Part.JSONFields, which do not affect stored values.
func (t *Type) ClientLayout(d Direction) Layout {
	l, positions := t.marked(d, map[*Type]*Type{}).layoutWithParts()
	for part, i := range positions {
		l[i].JSONForm = part.jsonForm()
		for _, f := range part.fields {
			l[i].JSONFields = append(l[i].JSONFields, JSONField{Name: f.name, IsQuoted: f.quotedType() != nil,
				IsOptional: f.tag.omitEmpty || f.tag.omitZero, IsStandard: f.tag.inURL == JSONTag})
		}
	}
	return l
}

// marked returns a copy in which hidden fields have the name "-", and types are standard if their
// methods change their form. A field with a form tag has neither mark.
func (t *Type) marked(d Direction, known map[*Type]*Type) *Type {
	if t == nil || known[t] != nil {
		return known[t]
	}
	c := new(*t)
	known[t] = c
	c.isStandard = d.changes(t) || d.changesKey(t.key)
	c.elem, c.fields = t.elem.marked(d, known), slices.Clone(t.fields)

	for i := range c.fields {
		f := &c.fields[i]
		switch declared := t.goType.Field(f.index); {
		case modeDefault.within(declared) != modeDefault:
		case !isHidden(declared):
			f.Type = f.marked(d, known)
		case d == Output || f.tag.inURL == "" || IsURLTag(f.tag.inURL): // not a user or roles field
			f.name = "-"
		}
	}
	return c
}

// jsonForm distinguishes types that have the same binary encoding but different JSON encodings.
func (t *Type) jsonForm() string {
	switch {
	case t.isStandard:
		return "json"
	case t.isText:
		return "text"
	case t.kind == kindDuration:
		return "duration"
	case t.kind == kindPointer:
		return "pointer"
	}
	return ""
}
