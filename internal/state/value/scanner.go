package value

import (
	"errors"
	"io"
)

var errLayoutMismatch = errors.New("value: data does not match the type layout")

// Scanner reads an encoding by the parts of its [Layout], without the Go type that has written it.
type Scanner struct{ d decoder }

// NewScanner returns a Scanner for the output of [Type.Append].
func NewScanner(encoded []byte) *Scanner { return &Scanner{decoder{buffer: encoded}} }

// NewStateScanner returns a Scanner for the output of [Type.Write]. dropped is as in [Skipping].
func NewStateScanner(r io.Reader, dropped Initial) *Scanner {
	return &Scanner{decoder{r: r, isState: true, skipper: newSkipper(dropped)}}
}

// Item is the start of an encoded value.
type Item struct {
	// IsNull is set for a zero value that is stored as null.
	IsNull bool
	major  byte
	n      uint64
}

// HasComponents reports whether the value is a struct, a list or a map that is not null.
func (i Item) HasComponents() bool { return i.major == majorArray || i.major == majorMap }

// Next reads a value of type p. If the value has components, the caller must read them with Each.
func (s *Scanner) Next(p *Part) (item Item) {
	s.d.skipNote()
	if s.d.isNext(majorSimple) && p.IsNullable() && s.d.isNull() { // the first test is the cheapest
		return Item{IsNull: true}
	}

	switch p.Form {
	case FormInt, FormUint, FormStruct, FormSlice, FormArray, FormPointer, FormMap:
		item.major, item.n = s.d.head()
		s.require(p.Accepts(item))
	default:
		s.require(s.isNext(p))
		s.d.consume(nil)
	}
	return item
}

// Each calls read for each field, key and element of an item of type p, with its index in p.Of.
func (s *Scanner) Each(p *Part, item Item, read func(i int)) {
	if p.Form == FormMap {
		item.n *= 2
	}

	s.require(s.d.depth < stateDepthMax)
	s.d.depth++
	for i := 0; item.n > 0 && s.d.err == nil; item.n-- {
		if i == len(p.Of) { // the next element or entry; a remainder would cost a division
			i = 0
		}
		read(i)
		i++
	}
	s.d.depth--
}

// SkipDropped skips the field of a state at a position, and returns true, if it has a recorded initial value.
func (s *Scanner) SkipDropped(position string) bool {
	isDropped := s.d.skipper.dropped[position] != ""
	if isDropped {
		s.d.skipper.skip(&s.d, position)
	}
	return isDropped
}

// Result returns the positions of the skipped fields that differ from their initial values. It returns
// an error if the input could not be read, or does not match the layout.
func (s *Scanner) Result() (changed []string, err error) { return s.d.skipper.changed(), s.d.err }

func (s *Scanner) require(ok bool) {
	if !ok && s.d.err == nil {
		s.d.err = errLayoutMismatch
	}
}

// isNext reports whether the next item is a valid encoding for the scalar type p.
func (s *Scanner) isNext(p *Part) bool {
	switch d := &s.d; p.Form {
	case FormBool, FormFloat32, FormFloat64:
		return d.isNext(majorSimple)
	case FormString:
		return d.isNext(majorText) || d.isNext(majorBytes)
	case FormBytes:
		return d.isNext(majorBytes)
	case FormTime:
		return d.isNext(majorArray)
	default: // see encodeCustom
		return d.isNext(majorText) || d.isNext(majorBytes) || d.isNext(majorTag) || d.isNext(majorSimple)
	}
}

// Accepts reports whether an item can start a value of p, which must be an integer or a composite type.
func (p *Part) Accepts(item Item) bool {
	major, n := item.major, item.n
	switch p.Form {
	case FormStruct:
		return major == majorArray && n <= uint64(len(p.Of))
	case FormMap:
		return major == majorMap
	case FormArray:
		return major == majorArray && n == uint64(p.Size)
	case FormPointer:
		return major == majorArray && n == 1
	case FormSlice:
		return major == majorArray
	}
	largest, negatives := p.bounds()
	return major == majorUint && n <= largest || major == majorNegative && n < negatives
}
