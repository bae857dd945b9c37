package value

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// JSONField describes how a struct field appears in JSON.
type JSONField struct {
	Name       string `json:"name"`
	IsQuoted   bool   `json:"quoted,omitempty"`
	IsOptional bool   `json:"optional,omitempty"`
	IsStandard bool   `json:"standard,omitempty"` // has JSONTag
	// IsUnnamed is set only by [Type.StoredLayout], for a field that is hidden, or embedded without a
	// name in its tag. Name is then derived from a Go name.
	IsUnnamed bool `json:"unnamed,omitempty"`
}

// ClientLayout returns the layout of the type with Part.JSONForm and Part.JSONFields, which do not affect stored values.
func (t *Type) ClientLayout(d Direction) Layout {
	var l Layout
	positions := map[*Type]int{}
	l.add(t.marked(d, map[*Type]*Type{}), positions)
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

// ClientChanges lists how a new version of an argument or response type affects clients of the old version.
type ClientChanges struct {
	// Breaking lists the changes that make an existing field unreadable, or change its meaning.
	Breaking []string
	// Warnings lists the changes that affect only some clients or values, such as a removed last field.
	Warnings []string
}

// CompareForClients compares two results of [Type.ClientLayout].
func CompareForClients(old, next Layout, isResponse bool) ClientChanges {
	c := clientComparer{Comparison: Compare(old, next), isResponse: isResponse, seen: map[*pair]bool{}}
	for _, d := range c.Differences {
		if d.Kind == Changed {
			c.Breaking = append(c.Breaking, d.What)
		} else {
			c.Warnings = append(c.Warnings, d.What)
		}
	}
	c.visit(c.root.to, "")
	return c.ClientChanges
}

// clientComparer finds the changes that Compare ignores because they do not affect stored values.
type clientComparer struct {
	*Comparison
	ClientChanges
	isResponse bool
	seen       map[*pair]bool
}

func (c *clientComparer) visit(p *pair, path string) {
	if p == nil || c.seen[p] {
		return
	}
	c.seen[p] = true
	old, next := &c.stored[p.stored], &c.current[p.current]
	retyped := fmt.Sprintf("%s was %s and is now %s", cmp.Or(path, "the type"), c.stored.Name(p.stored), c.current.Name(p.current))
	if old.JSONForm != next.JSONForm {
		change := retyped + ", which"
		if c.stored.Name(p.stored) == c.current.Name(p.current) {
			change = cmp.Or(path, "the type") + " now"
		}
		c.Breaking = append(c.Breaking, change+" has a different JSON encoding")
	} else if c.isResponse && old.IsNarrower(next) {
		c.Warnings = append(c.Warnings, retyped+", so values may not fit the old type")
	}
	for i, e := range p.edges {
		inner := path
		if e.to != nil && i < min(len(old.JSONFields), len(next.JSONFields)) {
			inner = strings.TrimPrefix(path+"."+old.Fields[i], ".")
			c.compareField(inner, old.JSONFields[i], next.JSONFields[i])
		}
		c.visit(e.to, inner)
	}
}

// compareField allows more in arguments than in responses, because the server ignores the case of names and accepts unquoted values.
func (c *clientComparer) compareField(path string, old, next JSONField) {
	isRenamed, isRequoted := !strings.EqualFold(old.Name, next.Name), old.IsQuoted && !next.IsQuoted
	if c.isResponse {
		isRenamed, isRequoted = old.Name != next.Name, old.IsQuoted != next.IsQuoted
	}
	if isRenamed {
		c.Breaking = append(c.Breaking, fmt.Sprintf("the JSON name of %s was %q and is now %q", path, old.Name, next.Name))
	}
	if old.IsStandard != next.IsStandard {
		c.Breaking = append(c.Breaking, fmt.Sprintf(`the tag connect:"json" of %s has changed`, path))
	}
	if isRequoted {
		c.Breaking = append(c.Breaking, fmt.Sprintf(`the JSON option "string" of %s has changed`, path))
	}
	if c.isResponse && !old.IsOptional && next.IsOptional {
		c.Warnings = append(c.Warnings, path+" may now be omitted from JSON")
	}
}
