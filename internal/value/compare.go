package value

import (
	"fmt"
	"slices"
	"strings"
)

// Comparison says where a program's type would read stored values differently than they were meant, or not at all. Whether that
// matters depends on the values: see [Comparison.Find].
//
// Fields are stored by position. So a field that has another name counts as renamed, unless one of the two names is at another
// position in the other version: then the field has moved. fieldNames has an exception.
type Comparison struct {
	// Differences is empty if the program reads every value of the stored type.
	Differences []*Difference

	stored, now Layout
	root        edge
}

// Difference is one place where the two types differ.
type Difference struct {
	What        string // such as "main.Item.Counts[] was int and is now string"
	Path        string // such as "main.Item.Counts[]"; "" = the whole value
	Stored, Now string // the two versions of the innermost struct around it
	Kind        DifferenceKind
}

// DifferenceKind says which values a difference affects.
type DifferenceKind uint8

const (
	Changed  DifferenceKind = iota // every value: a field has moved or has another type
	Narrowed                       // numbers and lists that do not fit the program's type
	Missing                        // values in a field that the program lacks, after its last one
)

// pair is a stored type together with the type that the program has in its place.
type pair struct {
	stored, now int
	edges       []edge // one for each of the stored type's Part.Of
}

// edge leads from a pair to one of its parts.
type edge struct {
	to         *pair // nil = the program has no counterpart, or one that cannot be compared further
	difference *Difference
	readsNull  bool // the difference does not affect a zero value that is stored as null
}

// Compare compares the layout that values were stored with to that of a program.
func Compare(stored, now Layout) *Comparison {
	c := comparer{Comparison: &Comparison{stored: stored, now: now}, pairs: map[[2]int]*pair{}}
	c.root = c.compare(0, 0, "", &pair{})
	return c.Comparison
}

// differ reports whether a type of one layout and a type of another are not stored alike.
func differ(a Layout, i int, b Layout, j int) bool {
	misreads := func(stored Layout, i int, now Layout, j int) bool {
		c := comparer{Comparison: &Comparison{stored: stored, now: now}, pairs: map[[2]int]*pair{}, isNested: true}
		c.compare(i, j, "", &pair{})
		return len(c.Differences) > 0
	}
	return misreads(a, i, b, j) || misreads(b, j, a, i)
}

type comparer struct {
	*Comparison
	pairs    map[[2]int]*pair // of structs, and of other types while they are being compared: types may be recursive
	isNested bool             // it runs for differ, and must not call that again
}

// compare compares two types at a path. around is the innermost struct that contains them.
func (c comparer) compare(stored, now int, path string, around *pair) edge {
	s, n := &c.stored[stored], &c.now[now]
	e := edge{readsNull: n.isNullable()}
	isAlike := s.Form == n.Form || s.isInteger() && n.isInteger() || s.isList() && n.isList()
	if !isAlike || isNarrower(n, s) {
		kind, subject := Narrowed, path
		if !isAlike {
			kind = Changed
		}
		if path == "" {
			subject = "the type"
		}
		e.difference = c.note(kind, path, around, "%s was %s and is now %s", subject, c.stored.name(stored), c.now.name(now))
	}
	key := [2]int{stored, now}
	if e.to = c.pairs[key]; e.to != nil || !isAlike {
		return e
	}
	e.to = &pair{stored: stored, now: now}
	c.pairs[key] = e.to
	if s.Form == formStruct {
		c.compareFields(e.to, path)
		return e
	}
	defer delete(c.pairs, key) // so that each field of this type gets differences with its own path
	for i := range s.Of {
		step := "[]"
		if s.Form == formPointer {
			step = ""
		} else if s.Form == formMap && i == 0 {
			step = "[key]"
		}
		e.to.edges = append(e.to.edges, c.compare(s.Of[i], n.Of[i], path+step, around))
	}
	return e
}

// isNarrower reports whether a type is encoded like another one, but lacks some of its values.
func isNarrower(p, than *Part) bool {
	if p.isInteger() {
		largest, negatives := p.bounds()
		otherLargest, otherNegatives := than.bounds()
		return largest < otherLargest || negatives < otherNegatives
	}
	return p.isList() && p.Form != formSlice && (p.Form != than.Form || p.Size != than.Size)
}

func (c comparer) compareFields(p *pair, path string) {
	s, n := &c.stored[p.stored], &c.now[p.now]
	if path != "" && !strings.HasPrefix(s.Name, "struct {") {
		path = s.Name // there may be many paths to this type, and it is compared only once
	}
	if path != "" {
		path += "."
	}
	stored, now := c.fieldNames(s, n)
	for i, name := range stored {
		var e edge
		switch at, to := path+s.Fields[i], slices.Index(now, name); {
		case to >= 0 && to != i:
			e.difference = c.note(Changed, at, p, "%s was field %d and is now field %d", at, i+1, to+1)
		case i >= len(n.Fields):
			e.difference = c.note(Missing, at, p, "%s is missing", at)
		case to < 0 && slices.Contains(stored, now[i]):
			e.difference = c.note(Changed, at, p, "%s was removed and %s is now in its position", at, n.Fields[i])
		default:
			e = c.compare(s.Of[i], n.Of[i], at, p)
		}
		p.edges = append(p.edges, e)
	}
}

// reusedPrefix marks a missing field in a merged layout whose name the program has at an earlier position.
const reusedPrefix = "new "

// fieldNames returns the names by which the fields of two versions of a struct are matched.
//
// A field may be renamed while an added field gets its name: {Price int} becomes {OldPrice int; Price Money}. By the names alone
// that looks like an insertion. It is none if the last old field is in its place, or if the name is on another type now. Such a
// field goes by its later name in both versions, so that the way back is open too.
func (c comparer) fieldNames(s, n *Part) (stored, now []string) {
	stored, now = slices.Clone(s.Fields), slices.Clone(n.Fields)
	for i, name := range s.Fields {
		if to := slices.Index(now, name); i < to && to < len(stored) && stored[to] == reusedPrefix+name {
			stored[i], stored[to] = now[i], name // the upgrade is made again
		}
	}
	names, short, shortLayout, long, longLayout := stored, s, c.stored, n, c.now
	if len(now) < len(stored) {
		names, short, shortLayout, long, longLayout = now, n, c.now, s, c.stored
	}
	last := len(names) - 1
	for i, name := range short.Fields {
		to := slices.Index(long.Fields, name)
		if to <= last || slices.Contains(short.Fields, long.Fields[i]) {
			continue
		}
		if short.Fields[last] == long.Fields[last] ||
			!c.isNested && long.Of[i] != long.Of[to] && differ(shortLayout, short.Of[i], longLayout, long.Of[to]) {
			names[i] = long.Fields[i]
		}
	}
	return stored, now
}

func (c comparer) note(kind DifferenceKind, path string, around *pair, format string, args ...any) *Difference {
	d := &Difference{What: fmt.Sprintf(format, args...), Path: path, Kind: kind,
		Stored: c.stored.show(around.stored), Now: c.now.show(around.now)}
	c.Differences = append(c.Differences, d)
	return d
}

// Merged returns the program's layout, with the missing fields added. Older values may still have these.
func (c *Comparison) Merged() Layout {
	m := merger{Comparison: c, added: map[[2]int]int{}}
	m.add(c.root.to, -1, 0)
	return m.merged
}

type merger struct {
	*Comparison
	merged Layout
	added  map[[2]int]int // by the index in the stored layout and in the program's; -1 = none
}

// add adds a pair of types. If p is nil it adds the stored type or the program's, whichever is not -1.
func (m *merger) add(p *pair, stored, now int) int {
	if p != nil {
		stored, now = p.stored, p.now
	}
	if at, ok := m.added[[2]int{stored, now}]; ok {
		return at
	}
	at := len(m.merged)
	m.added[[2]int{stored, now}], m.merged = at, append(m.merged, Part{})
	var part Part
	if now >= 0 {
		part = m.now[now]
	} else {
		part = m.stored[stored]
	}
	part.Fields, part.Of = slices.Clone(part.Fields), slices.Clone(part.Of)
	for i, of := range part.Of {
		switch {
		case now < 0:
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
			break // it has moved, so nothing stored has it or a later field at its old position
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
