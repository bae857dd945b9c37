package value

import (
	"errors"
	"io"
	"slices"
)

// Find returns the differences that affect an encoded value, such as a command's arguments. It returns nil if the value does not
// match the stored layout, since it was then written with unknown types.
func (c *Comparison) Find(encoded []byte) []*Difference {
	f := finder{Comparison: c, d: &decoder{buffer: encoded}}
	return f.run("")
}

// FindInState is like Find, for the output of [Type.Write]. A missing field is ignored if it has the initial value recorded in
// dropped. A dropped field that is added back with a different initial value is reported, because replicas would diverge
// depending on whether their snapshot contains it.
func (c *Comparison) FindInState(r io.Reader, dropped, initial Initial) []*Difference {
	f := finder{Comparison: c, d: &decoder{r: r, isState: true}, skipper: newSkipper(dropped), renewed: initial.ChangedSince(dropped),
		missing: map[string]*Difference{}}
	if c.stored[0].Form != formOwn {
		return f.run(rootPosition)
	}
	if c.root.difference == nil {
		return nil
	}
	// The old format is opaque, so assume that a value that matches the current layout does not use it.
	f.Comparison = Compare(c.current, c.current)
	if f.run(""); f.d.err == nil {
		return nil
	}
	return c.Differences
}

// finder traverses an encoded value according to its stored layout.
type finder struct {
	*Comparison
	d     *decoder
	found []*Difference

	skipper *skipper
	missing map[string]*Difference // keyed by the positions of skipped fields
	renewed []string               // see Initial.ChangedSince
}

var errLayoutMismatch = errors.New("value: data does not match the type layout")

func (f *finder) run(position string) []*Difference {
	f.value(0, f.root, position)
	if f.d.err != nil {
		return nil
	}
	for _, position := range f.skipper.changed() {
		f.record(f.missing[position])
	}
	return f.found
}

func (f *finder) record(d *Difference) {
	if d != nil && !slices.Contains(f.found, d) {
		f.found = append(f.found, d)
	}
}

func (f *finder) require(ok bool) {
	if !ok && f.d.err == nil {
		f.d.err = errLayoutMismatch
	}
}

// value checks one value. position is empty unless the value is restored in place; see [Initial].
func (f *finder) value(stored int, e edge, position string) {
	d, p := f.d, &f.stored[stored]
	d.skipNote()
	if p.isNullable() && d.isNull() {
		if !e.readsNull {
			f.record(e.difference)
		}
		return
	}
	if e.to == nil {
		f.record(e.difference)
	}
	if !p.isInteger() && !p.isList() && p.Form != formStruct && p.Form != formMap {
		f.require(f.isNext(p))
		d.consume(nil)
		return
	}
	major, n := d.head()
	switch p.Form {
	case formStruct:
		f.require(major == majorArray && n <= uint64(len(p.Of)))
	case formMap:
		f.require(major == majorMap)
		n *= 2
	default:
		f.require(p.accepts(major, n))
		if e.to != nil && !f.current[e.to.current].accepts(major, n) {
			f.record(e.difference)
		}
	}
	if p.isInteger() {
		return
	}
	if e.to == nil || p.Form != f.current[e.to.current].Form || p.Form != formStruct && p.Form != formArray {
		position = ""
	}
	f.require(d.depth < stateDepthMax)
	d.depth++
	for i := uint64(0); i < n && d.err == nil; i++ {
		f.part(p, e.to, int(i%uint64(len(p.Of))), position)
	}
	d.depth--
}

// part checks a field, key or element of a value of type p.
func (f *finder) part(p *Part, of *pair, i int, position string) {
	var e edge
	if of != nil {
		e = of.edges[i]
	}
	if position != "" && p.Form == formStruct {
		position = fieldPosition(position, i)
		if e.difference != nil && e.difference.Kind == Missing && f.skipper.dropped[position] != "" {
			f.missing[position] = e.difference
			f.skipper.skip(f.d, position)
			return
		}
		if at := slices.Index(f.renewed, position); at >= 0 && e.difference == nil {
			f.renewed = slices.Delete(f.renewed, at, at+1)
			f.record(&Difference{What: p.Fields[i] + " was removed, and its position is now reused with a different initial value",
				Path: p.Fields[i], Stored: f.stored.format(of.stored), Now: f.current.format(of.current)})
		}
	}
	f.value(p.Of[i], e, position)
}

// isNext reports whether the next item is a valid encoding for the scalar type p.
func (f *finder) isNext(p *Part) bool {
	switch d := f.d; p.Form {
	case formBool, formFloat32, formFloat64:
		return d.isNext(majorSimple)
	case formString:
		return d.isNext(majorText) || d.isNext(majorBytes)
	case formBytes:
		return d.isNext(majorBytes)
	case formTime:
		return d.isNext(majorArray)
	default: // see encodeCustom
		return d.isNext(majorText) || d.isNext(majorBytes) || d.isNext(majorTag) || d.isNext(majorSimple)
	}
}
