package value

import (
	"errors"
	"reflect"
	"strconv"
	"strings"
)

// Shape returns a compact description of the type's structure, for peers that run another version of it. Fields can only be
// appended, so the field counts alone determine whether a value fits. The grammar is:
//
//	.        a scalar
//	[x]      a list or an array
//	{kv}     a map with its keys and values
//	*x       a pointer
//	(x…)     a struct with its fields
//	#n;      a reference to struct number n of this text, counted from 0
func (t *Type) Shape() string { return t.shapeWith("") }

// ExactShape is Shape with a + before each Sorted. A Sorted and a Go map can read each other's encoding, but write their
// entries in a different order.
func (t *Type) ExactShape() string { return t.shapeWith("+") }

func (t *Type) shapeWith(sorted string) string {
	var b strings.Builder
	t.shape(&b, map[reflect.Type]int{}, sorted)
	return b.String()
}

func (t *Type) shape(b *strings.Builder, structs map[reflect.Type]int, sorted string) {
	if t.isDirectlyRecursive() {
		b.WriteByte('.')
		return
	}
	switch t.kind {
	case KindSlice, KindArray:
		b.WriteByte('[')
		t.elem.shape(b, structs, sorted)
		b.WriteByte(']')
	case KindSorted:
		b.WriteString(sorted)
		fallthrough
	case KindMap:
		b.WriteByte('{')
		t.key.shape(b, structs, sorted)
		t.elem.shape(b, structs, sorted)
		b.WriteByte('}')
	case KindPointer:
		b.WriteByte('*')
		t.elem.shape(b, structs, sorted)
	case KindStruct:
		if n, ok := structs[t.goType]; ok {
			b.WriteString("#" + strconv.Itoa(n) + ";")
			return
		}
		structs[t.goType] = len(structs)
		b.WriteByte('(')
		for _, f := range t.fields {
			f.shape(b, structs, sorted)
		}
		b.WriteByte(')')
	default:
		b.WriteByte('.')
	}
}

// isDirectlyRecursive reports whether the type contains itself with no struct in between, as in type tree map[string]tree. Its
// shape accepts any value, since no struct could gain a field. Map keys are not checked.
func (t *Type) isDirectlyRecursive() bool {
	seen := map[*Type]bool{}
	for ; t.elem != nil; t = t.elem {
		if seen[t] {
			return true
		}
		seen[t] = true
	}
	return false
}

// shape is a parsed result of Shape.
type shape struct {
	form  byte // the first byte of the text
	parts []*shape
}

type shapeParser struct {
	rest    string
	structs []*shape
	depth   int
}

func (p *shapeParser) parse() *shape {
	if p.rest == "" || p.depth == DepthMax {
		p.rest = ""
		return &shape{}
	}
	p.depth++
	defer func() { p.depth-- }()
	s := &shape{form: p.rest[0]}
	p.rest = p.rest[1:]
	switch s.form {
	case '#':
		number, rest, _ := strings.Cut(p.rest, ";")
		p.rest = rest
		if n, err := strconv.Atoi(number); err == nil && 0 <= n && n < len(p.structs) {
			return p.structs[n]
		}
		return &shape{}
	case '*':
		s.parts = []*shape{p.parse()}
		return s
	case '(':
		p.structs = append(p.structs, s)
	case '[', '{':
	default:
		return s
	}
	for p.rest != "" && !strings.ContainsRune(")]}", rune(p.rest[0])) {
		s.parts = append(s.parts, p.parse())
	}
	if p.rest != "" { // the closing bracket
		p.rest = p.rest[1:]
	}
	return s
}

// ErrUnknownField is returned by FitsShape for a value with more fields than the shape.
var ErrUnknownField = errors.New("value has a field that the target type does not define")

// FitsShape checks that a type with the given shape can decode a value. Any text after the shape is ignored.
func FitsShape(encoded []byte, text string) error {
	p := shapeParser{rest: text}
	d := decoder{buffer: encoded}
	p.parse().check(&d)
	return d.err
}

func (s *shape) check(d *decoder) {
	if s.form == '.' {
		d.consume(nil)
		return
	}
	if d.err != nil || d.isNull() {
		return
	}
	if d.depth == DepthMax {
		d.err = errDepth
		return
	}
	d.depth++
	defer func() { d.depth-- }()
	major, n := d.head()
	if major == majorMap {
		n *= 2
	}
	for i := uint64(0); i < n && d.err == nil; i++ {
		switch {
		case s.form == '(' && i >= uint64(len(s.parts)):
			d.err = ErrUnknownField
		case len(s.parts) == 0:
			d.fail("invalid type shape")
		default:
			s.parts[int(i)%len(s.parts)].check(d)
		}
	}
}
