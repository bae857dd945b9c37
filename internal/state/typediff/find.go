package typediff

import (
	"io"
	"slices"

	"github.com/connectraft/connect/internal/state/value"
)

// Find returns the differences that affect an encoded value, such as a command's arguments. It returns nil if the value does not
// match the stored layout, since it was then written with unknown types.
func (c *Comparison) Find(encoded []byte) []*Difference {
	f := finder{Comparison: c, in: value.NewScanner(encoded)}
	return f.run("")
}

// FindInState is like Find, for the output of [value.Type.Write]. A missing field is ignored if it has the initial value recorded in
// dropped. A dropped field that is added back with a different initial value is reported, because replicas would diverge
// depending on whether their snapshot contains it.
func (c *Comparison) FindInState(r io.Reader, dropped, initial value.Initial) []*Difference {
	f := finder{Comparison: c, in: value.NewStateScanner(r, dropped), renewed: initial.ChangedSince(dropped),
		missing: map[string]*Difference{}}
	if !c.stored.IsOwn() {
		return f.run(value.RootPosition)
	}
	if c.root.difference == nil {
		return nil
	}
	// The old format is opaque, so assume that a value that matches the current layout does not use it.
	f.Comparison = Compare(c.current, c.current)
	f.value(0, f.root, "")
	if _, err := f.in.Result(); err == nil {
		return nil
	}
	return c.Differences
}

// finder traverses an encoded value according to its stored layout.
type finder struct {
	*Comparison
	in    *value.Scanner
	found []*Difference

	missing map[string]*Difference // keyed by the positions of skipped fields
	renewed []string               // see Initial.ChangedSince
}

func (f *finder) run(position string) []*Difference {
	f.value(0, f.root, position)
	changed, err := f.in.Result()
	if err != nil {
		return nil
	}
	for _, position := range changed {
		f.record(f.missing[position])
	}
	return f.found
}

func (f *finder) record(d *Difference) {
	if d != nil && !slices.Contains(f.found, d) {
		f.found = append(f.found, d)
	}
}

// value checks one value. position is empty unless the value is restored in place; see [value.Initial].
func (f *finder) value(stored int, e edge, position string) {
	p := &f.stored[stored]
	item := f.in.Next(p)
	if e.difference != nil && f.isAffected(p, e, item) {
		f.record(e.difference)
	}
	if !item.HasComponents() {
		return
	}

	if position != "" && !f.isInline(p, e) {
		position = ""
	}
	f.in.Each(p, item, func(i int) { f.part(p, e.to, i, position) })
}

// isInline reports whether the stored type p and its counterpart are both structs or both arrays.
func (f *finder) isInline(p *value.Part, e edge) bool {
	isSameForm := e.to != nil && p.Form == f.current[e.to.current].Form
	return isSameForm && (p.Form == value.FormStruct || p.Form == value.FormArray)
}

// isAffected reports whether the difference of an edge applies to an item of the stored type p.
func (f *finder) isAffected(p *value.Part, e edge, item value.Item) bool {
	switch {
	case item.IsNull:
		return !e.readsNull
	case e.to == nil:
		return true
	}
	return (p.IsInteger() || p.IsList()) && !f.current[e.to.current].Accepts(item)
}

// part checks a field, key or element of a value of type p.
func (f *finder) part(p *value.Part, of *pair, i int, position string) {
	var e edge
	if of != nil {
		e = of.edges[i]
	}
	if position != "" && p.Form == value.FormStruct {
		position = value.FieldPosition(position, i)
		isMissing := e.difference != nil && e.difference.Kind == Missing
		if isMissing && f.in.SkipDropped(position) {
			f.missing[position] = e.difference
			return
		}
		if at := slices.Index(f.renewed, position); at >= 0 && e.difference == nil {
			f.renewed = slices.Delete(f.renewed, at, at+1)
			f.record(&Difference{What: p.Fields[i] + " was removed, and its position is now reused with a different initial value",
				Path: p.Fields[i], Stored: f.stored.Format(of.stored), Now: f.current.Format(of.current)})
		}
	}
	f.value(p.Of[i], e, position)
}
