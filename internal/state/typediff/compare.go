// Package typediff compares two versions of a type, which it knows only by their [value.Layout].
//
// compare.go lists the changes that affect stored values, and find.go checks whether they affect a
// particular value. clients.go adds the changes that affect only JSON clients.
package typediff

import (
	"fmt"
	"slices"
	"strings"

	"github.com/connectraft/connect/internal/state/value"
)

// Comparison lists the places where the current version of a type would misread or reject stored values. Use [Comparison.Find] to
// check whether a particular value is affected.
//
// Fields are stored by position. A field with a different name is therefore considered renamed, unless either name appears at
// another position in the other version, in which case the field has moved. See fieldNames and
// [CompareStored] for the exceptions.
type Comparison struct {
	// Differences is empty if the current type can decode every value of the stored type.
	Differences []*Difference

	stored, current value.Layout
	root            edge
	firstMove       *Difference // the first field that the other version has at another position
}

// Difference is one place where the two types differ.
type Difference struct {
	What        string // such as "main.Item.Counts[] was int and is now string"
	Path        string // such as "main.Item.Counts[]"; empty for the root
	Stored, Now string // both versions of the innermost enclosing struct
	Owner       string // the current name of the type whose declaration has changed, which is usually that struct
	Kind        DifferenceKind
}

// DifferenceKind classifies a difference by the values that it affects.
type DifferenceKind uint8

const (
	Changed  DifferenceKind = iota // all values: a field has moved, was replaced or has changed its type
	Narrowed                       // numbers and lists that do not fit the current type
	Missing                        // values that set a trailing field that the current type lacks
)

// pair matches a stored type with its current counterpart.
type pair struct {
	stored, current int
	edges           []edge // one for each of the stored type's Part.Of
}

// edge links a pair to one of its component types.
type edge struct {
	to         *pair // nil if there is no comparable counterpart
	difference *Difference
	readsNull  bool // the difference does not affect a zero value that is stored as null
}

// Compare compares a stored layout with the current one.
func Compare(stored, current value.Layout) *Comparison { return comparer{}.run(stored, 0, current, 0) }

// CompareStored is like Compare, but a field with another Go name counts as renamed only if it has
// kept its JSON name, or if either layout lacks that name. Hidden and embedded fields have none, nor
// do the layouts that were stored before release 0.14.
func CompareStored(stored, current value.Layout) *Comparison {
	return comparer{isStored: true}.run(stored, 0, current, 0)
}

// FindMove returns a field that has another position in a client's copy of a type than in the
// original, or nil. Unlike Compare, it matches names in any case, because copies are often inexact.
//
// It ignores fields of different types. Those either work, as a string does for a type with
// MarshalText, or fail the call.
func FindMove(copied, original value.Layout) *Difference {
	return comparer{isCopy: true}.run(copied, 0, original, 0).firstMove
}

// differ reports whether the types a[i] and b[j] have different encodings.
func differ(a value.Layout, i int, b value.Layout, j int) bool {
	c := comparer{isNested: true}
	return len(c.run(a, i, b, j).Differences) > 0 || len(c.run(b, j, a, i).Differences) > 0
}

// comparer builds the graph of pairs that Find and Merged traverse. Each pair of structs is compared once, so all paths to it share
// its Differences, and the graph of a recursive type is cyclic. Neither layout is modified.
type comparer struct {
	*Comparison
	pairs    map[[2]int]*pair // all structs seen, and other types on the stack; terminates recursion
	isNested bool             // set within differ, which must not be reentered
	isCopy   bool             // see FindMove
	isStored bool             // see CompareStored
}

// run compares the types stored[i] and current[j]. Only the options of c are set.
func (c comparer) run(stored value.Layout, i int, current value.Layout, j int) *Comparison {
	c.Comparison, c.pairs = &Comparison{stored: stored, current: current}, map[[2]int]*pair{}
	c.root = c.compare(i, j, "", &pair{})
	return c.Comparison
}

// compare compares two types at path. parent is the innermost enclosing struct.
func (c comparer) compare(stored, current int, path string, parent *pair) edge {
	s, n := &c.stored[stored], &c.current[current]
	e := edge{readsNull: n.IsNullable()}
	isCompatible := s.Form == n.Form || s.IsInteger() && n.IsInteger() || s.IsList() && n.IsList()
	if !isCompatible || n.IsNarrower(s) {
		kind, subject := Narrowed, path
		if !isCompatible {
			kind = Changed
		}
		if path == "" {
			subject = "the type"
		}
		e.difference = c.record(kind, path, parent, "%s was %s and is now %s", subject, c.stored.Name(stored), c.current.Name(current))
		if s.Name == n.Name {
			e.difference.Owner = n.Name
		}
	}
	key := [2]int{stored, current}
	if e.to = c.pairs[key]; e.to != nil || !isCompatible {
		return e
	}
	e.to = &pair{stored: stored, current: current}
	c.pairs[key] = e.to
	if s.Form == value.FormStruct {
		c.compareFields(e.to, path)
		return e
	}
	defer delete(c.pairs, key) // so that each field of this type gets differences with its own path
	for i := range s.Of {
		step := "[]"
		if s.Form == value.FormPointer {
			step = ""
		} else if s.Form == value.FormMap && i == 0 {
			step = "[key]"
		}
		e.to.edges = append(e.to.edges, c.compare(s.Of[i], n.Of[i], path+step, parent))
	}
	return e
}

func (c comparer) compareFields(p *pair, path string) {
	s, n := &c.stored[p.stored], &c.current[p.current]
	if path != "" && !strings.HasPrefix(s.Name, "struct {") {
		path = s.Name // there may be many paths to this type, and it is compared only once
	}
	if path != "" {
		path += "."
	}
	stored, current := c.fieldNames(s, n)
	for i, name := range stored {
		var e edge
		switch at, to := path+s.Fields[i], slices.Index(current, name); {
		case to >= 0 && to != i:
			e.difference = c.record(Changed, at, p, "%s was field %d and is now field %d", at, i+1, to+1)
			if c.firstMove == nil {
				c.firstMove = e.difference
				c.describe(e.difference, p)
			}
		case i >= len(n.Fields):
			e.difference = c.record(Missing, at, p, "%s is missing", at)
		case to < 0 && slices.Contains(stored, current[i]):
			e.difference = c.record(Changed, at, p, "%s was removed and %s is now in its position", at, n.Fields[i])
		case to < 0 && c.isStored && hasOtherJSONName(s, n, i):
			e.difference = c.record(Changed, at, p, "%s was replaced by %s, which needs the tag `json:%q` "+
				"if it is the same field", at, n.Fields[i], s.JSONFields[i].Name)
		default:
			e = c.compare(s.Of[i], n.Of[i], at, p)
		}
		p.edges = append(p.edges, e)
	}
}

// hasOtherJSONName reports whether field i is known to have different JSON names in two structs.
func hasOtherJSONName(a, b *value.Part, i int) bool {
	if i >= min(len(a.JSONFields), len(b.JSONFields)) {
		return false
	}
	first, second := a.JSONFields[i], b.JSONFields[i]
	return !first.IsUnnamed && !second.IsUnnamed && !strings.EqualFold(first.Name, second.Name)
}

// reusedPrefix marks a missing field in a merged layout whose name the current type uses at an earlier position.
const reusedPrefix = "new "

// fieldNames returns the names by which the fields of two versions of a struct are matched.
//
// A field may be renamed while a new field takes its name: {Price int} becomes {OldPrice int; Price Money}. By name alone, this
// looks like an insertion. It is treated as a rename if the last old field has not moved, or if the name now has a different
// type. The field is then matched by its new name in both versions, so that a rollback is also accepted.
func (c comparer) fieldNames(s, n *value.Part) (stored, current []string) {
	stored, current = slices.Clone(s.Fields), slices.Clone(n.Fields)
	for i, name := range s.Fields {
		similar := c.similarField(current, name)
		isRespelled := similar >= 0 && !slices.Contains(current, name)
		if isRespelled && !slices.Contains(s.Fields, current[similar]) {
			stored[i] = current[similar]
		}
		if to := slices.Index(current, name); i < to && to < len(stored) && stored[to] == reusedPrefix+name {
			stored[i], stored[to] = current[i], name // the upgrade is being repeated after a rollback
		}
	}
	names, short, shortLayout, long, longLayout := stored, s, c.stored, n, c.current
	if len(current) < len(stored) {
		names, short, shortLayout, long, longLayout = current, n, c.current, s, c.stored
	}
	last := len(names) - 1
	for i, name := range short.Fields {
		to := slices.Index(long.Fields, name)
		if to < 0 {
			to = c.similarField(long.Fields, name)
		}
		if to <= last || slices.Contains(short.Fields, long.Fields[i]) {
			continue
		}
		if short.Fields[last] == long.Fields[last] ||
			c.isRetyped(shortLayout, short.Of[i], longLayout, long.Of[i], long.Of[to]) {
			names[i] = long.Fields[i]
		}
	}
	return stored, current
}

// similarField returns the index of name in any case, or -1. Only a copy may change the case.
func (c comparer) similarField(names []string, name string) int {
	isSimilar := func(other string) bool { return c.isCopy && strings.EqualFold(other, name) }
	return slices.IndexFunc(names, isSimilar)
}

// isRetyped reports whether a name now belongs to a field of another type. short[field] is its type
// in the shorter struct. In the longer one, long[atPosition] is the type of the field at the same
// position, and long[withName] that of the field with the same name.
func (c comparer) isRetyped(short value.Layout, field int, long value.Layout, atPosition, withName int) bool {
	if c.isNested || atPosition == withName || !differ(short, field, long, withName) {
		return false
	}
	// A copy may have an integer of the wrong size, so the position must then have the exact type.
	mayBeInexact := c.isCopy && short[field].IsInteger() && long[withName].IsInteger()
	return !mayBeInexact || !differ(short, field, long, atPosition)
}

func (c comparer) record(kind DifferenceKind, path string, parent *pair, format string, args ...any) *Difference {
	d := &Difference{What: fmt.Sprintf(format, args...), Path: path, Kind: kind, Owner: c.current[parent.current].Name}
	if !c.isCopy && !c.isNested { // the cost is quadratic in the fields, which a client chooses
		c.describe(d, parent)
	}
	c.Differences = append(c.Differences, d)
	return d
}

func (c comparer) describe(d *Difference, parent *pair) {
	d.Stored, d.Now = c.stored.Format(parent.stored), c.current.Format(parent.current)
}

// Merged returns the current layout plus the missing fields, which older values may still contain.
func (c *Comparison) Merged() value.Layout {
	m := merger{Comparison: c, added: map[[2]int]int{}}
	m.add(c.root.to, -1, 0)
	return m.merged
}

// merger builds the result of Merged. It reserves the index of a part before it adds the components, which keeps the root at index 0
// and lets a recursive type refer to itself.
type merger struct {
	*Comparison
	merged value.Layout
	added  map[[2]int]int // keyed by the stored and the current index, with -1 for none
}

// add merges a pair of types and returns the result's index. If p is nil, it copies whichever of stored and current is not -1.
func (m *merger) add(p *pair, stored, current int) int {
	if p != nil {
		stored, current = p.stored, p.current
	}
	if at, ok := m.added[[2]int{stored, current}]; ok {
		return at
	}
	at := len(m.merged)
	m.added[[2]int{stored, current}], m.merged = at, append(m.merged, value.Part{})
	var part value.Part
	if current >= 0 {
		part = m.current[current]
	} else {
		part = m.stored[stored]
	}
	part.Fields, part.Of = slices.Clone(part.Fields), slices.Clone(part.Of)
	for i, of := range part.Of {
		switch {
		case current < 0:
			part.Of[i] = m.add(nil, of, -1)
		case p != nil && i < len(p.edges):
			part.Of[i] = m.add(p.edges[i].to, -1, of)
		default:
			part.Of[i] = m.add(nil, -1, of)
		}
	}
	for i := len(part.Of); p != nil && i < len(p.edges); i++ {
		s := &m.stored[stored]
		if p.edges[i].difference.Kind != Missing {
			break // the field has moved, so no stored value uses this position or a later one
		}
		name := s.Fields[i]
		if slices.Contains(part.Fields, name) {
			name = reusedPrefix + name
		}
		part.Fields, part.Of = append(part.Fields, name), append(part.Of, m.add(nil, s.Of[i], -1))
	}
	m.merged[at] = part
	return at
}
