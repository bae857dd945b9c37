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

// Next reads a value of type p, up to its first component. The caller must then call Each.
func (s *Scanner) Next(p *Part) (item Item) {
	s.d.skipNote()
	switch {
	case p.IsNullable() && s.d.isNull():
		item.IsNull = true
	case p.IsInteger(), p.IsList(), p.Form == FormStruct, p.Form == FormMap:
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
	if item.major != majorArray && item.major != majorMap {
		return
	}
	if p.Form == FormMap {
		item.n *= 2
	}

	s.require(s.d.depth < stateDepthMax)
	s.d.depth++
	for i := uint64(0); i < item.n && s.d.err == nil; i++ {
		read(int(i % uint64(len(p.Of))))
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
