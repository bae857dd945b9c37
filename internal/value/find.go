package value

import (
	"errors"
	"io"
	"slices"
)

// Find returns the differences that affect an encoded value, such as the arguments of a command. It returns none for a value that
// does not fit the stored layout: that was written with other types, about which nothing is known.
func (c *Comparison) Find(encoded []byte) []*Difference {
	f := finder{Comparison: c, d: &decoder{buffer: encoded}}
	return f.run("")
}

// FindInState is Find for what [Type.Write] has written. A missing field does not count if it has the value that dropped gives
// for it. But a field in dropped that the program has again counts if its initial value is another one now: nodes whose snapshots
// lack the field would start with the new value, and the others with the old one.
func (c *Comparison) FindInState(r io.Reader, dropped, initial Initial) []*Difference {
	f := finder{Comparison: c, d: &decoder{r: r, isState: true}, unset: newUnset(dropped), renewed: initial.Renewed(dropped),
		missing: map[string]*Difference{}}
	if c.stored[0].Form != formOwn {
		return f.run(rootPosition)
	}
	if c.root.difference == nil {
		return nil
	}
	// Nothing is known of the old format, but a value that fits the program's layout is not in it.
	f.Comparison = Compare(c.now, c.now)
	if f.run(""); f.d.err == nil {
		return nil
	}
	return c.Differences
}

// finder walks through a value by its stored layout.
type finder struct {
	*Comparison
	d     *decoder
	found []*Difference

	unset   *unset
	missing map[string]*Difference // by the positions that unset has seen
	renewed []string               // see Initial.Renewed
}

var errUnfit = errors.New("value: data does not match the type layout")

func (f *finder) run(position string) []*Difference {
	f.value(0, f.root, position)
	if f.d.err != nil {
		return nil
	}
	for _, position := range f.unset.changed() {
		f.note(f.missing[position])
	}
	return f.found
}

func (f *finder) note(d *Difference) {
	if d != nil && !slices.Contains(f.found, d) {
		f.found = append(f.found, d)
	}
}

func (f *finder) require(ok bool) {
	if !ok && f.d.err == nil {
		f.d.err = errUnfit
	}
}

// value reads a value of a stored type. position is "" unless the value is restored in place: see [Initial].
func (f *finder) value(stored int, e edge, position string) {
	d, p := f.d, &f.stored[stored]
	if p.isNullable() && d.isNull() {
		if !e.readsNull {
			f.note(e.difference)
		}
		return
	}
	if e.to == nil {
		f.note(e.difference)
	}
	if !p.isInteger() && !p.isList() && p.Form != formStruct && p.Form != formMap {
		f.require(f.isNext(p))
		d.pass(nil)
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
		f.require(p.takes(major, n))
		if e.to != nil && !f.now[e.to.now].takes(major, n) {
			f.note(e.difference)
		}
	}
	if p.isInteger() {
		return
	}
	if e.to == nil || p.Form != f.now[e.to.now].Form || p.Form != formStruct && p.Form != formArray {
		position = ""
	}
	f.require(d.depth < stateDepthMax)
	d.depth++
	for i := uint64(0); i < n && d.err == nil; i++ {
		f.part(p, e.to, int(i%uint64(len(p.Of))), position)
	}
	d.depth--
}

// part reads a field, a key or an element of a value of type p.
func (f *finder) part(p *Part, of *pair, i int, position string) {
	var e edge
	if of != nil {
		e = of.edges[i]
	}
	if position != "" && p.Form == formStruct {
		position = fieldPosition(position, i)
		if e.difference != nil && e.difference.Kind == Missing && f.unset.dropped[position] != "" {
			f.missing[position] = e.difference
			f.unset.skip(f.d, position)
			return
		}
		if at := slices.Index(f.renewed, position); at >= 0 && e.difference == nil {
			f.renewed = slices.Delete(f.renewed, at, at+1)
			f.note(&Difference{What: p.Fields[i] + " was removed, and its position is now reused with a different initial value",
				Path: p.Fields[i], Stored: f.stored.show(of.stored), Now: f.now.show(of.now)})
		}
	}
	f.value(p.Of[i], e, position)
}

// isNext reports whether the next item can be a value of a type without parts.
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
	default: // see encodeForeign
		return d.isNext(majorText) || d.isNext(majorBytes) || d.isNext(majorTag) || d.isNext(majorSimple)
	}
}
