package jsonform

import (
	"bytes"
	"cmp"
	"encoding/json"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"strings"
	"sync"
	"unicode/utf8"

	"github.com/connectraft/connect/internal/state/value"
)

// parser reads the tokens of one JSON document, and locates errors. json.go has the methods that
// convert the tokens to Go values.
type parser struct {
	jsontext.Decoder
	input bytes.Buffer // a Decoder reads this type without copying
	src   []byte
	root  place
	mem   *value.Budget
}

var (
	parsers = sync.Pool{New: func() any { return new(parser) }}

	// allowDuplicates leaves duplicate names to the type: fields ignore case, and encoding/json
	// accepts duplicates.
	allowDuplicates = jsontext.AllowDuplicateNames(true)

	errJSONDepth = fmt.Errorf("nested deeper than %d", value.DepthMax)
	errExtraJSON = errors.New("unexpected data after the value")
)

func newParser(src []byte, root place, mem *value.Budget) *parser {
	p := parsers.Get().(*parser)
	p.reset(src, root, mem)
	return p
}

func (p *parser) reset(src []byte, root place, mem *value.Budget) {
	p.input, p.src, p.root, p.mem = *bytes.NewBuffer(src), src, root, mem
	p.Reset(&p.input, allowDuplicates)
}

func (p *parser) release() {
	p.reset(nil, place{}, nil)
	parsers.Put(p)
}

// open reads the bracket that PeekKind has found, and returns its offset.
func (p *parser) open() int64 {
	_, _ = p.ReadToken() // after an error, the next call fails too
	return p.InputOffset() - 1
}

// members reads an object. It calls decode after each name, to read the member's value.
func (p *parser) members(decode func(name []byte) error) error {
	for p.open(); p.PeekKind() != '}'; {
		name, err := p.ReadValue()
		if err != nil {
			return err
		}
		if err := decode(unquote(name)); err != nil {
			return err
		}
	}
	_, err := p.ReadToken()
	return err
}

// unquote returns the text of a valid JSON string. The result may alias it.
func unquote(raw []byte) []byte {
	if bytes.IndexByte(raw, '\\') < 0 {
		return raw[1 : len(raw)-1]
	}
	text, _ := jsontext.AppendUnquote(nil, raw)
	return text
}

// skip reads the next value, and returns its text and the number of array elements and object
// members in it, at any depth.
func (p *parser) skip() (raw jsontext.Value, items uint64, err error) {
	start, depth := p.InputOffset(), p.StackDepth()
	for {
		outer := p.StackDepth()
		container, length := p.StackIndex(outer)
		token, err := p.ReadToken()
		if err != nil {
			return nil, 0, err
		}

		isEnd := token.Kind() == ']' || token.Kind() == '}'
		isName := container == '{' && length%2 == 0
		if !isEnd && outer > value.DepthMax {
			return nil, 0, errJSONDepth
		}
		if !isEnd && !isName && outer > depth {
			items++
		}
		if p.StackDepth() == depth {
			return bytes.TrimLeft(p.src[start:p.InputOffset()], ",: \t\r\n"), items, nil
		}
	}
}

// end checks that only white space follows the document's value.
func (p *parser) end() error {
	if len(bytes.TrimLeft(p.UnreadBuffer(), " \t\r\n")) > 0 {
		return errExtraJSON
	}
	return nil
}

// checkSyntax returns an error unless src is exactly one value, within the limit on nesting.
func checkSyntax(src []byte) error {
	p := newParser(src, place{}, nil)
	defer p.release()
	if _, _, err := p.skip(); err != nil {
		return err
	}
	return p.end()
}

// syntaxError returns the result of checkSyntax for a client, with the error's line and column.
func syntaxError(src []byte, name place) error {
	err := checkSyntax(src)
	if err == nil {
		return nil
	}

	where, position := name.String(), ""
	if where != "" {
		where += ": "
	}
	syntax, hasPosition := errors.AsType[*json.SyntaxError](json.Unmarshal(src, new(json.RawMessage)))
	if hasPosition {
		before := src[:max(0, syntax.Offset-1)]
		column := 1 + utf8.RuneCount(before[bytes.LastIndexByte(before, '\n')+1:])
		position = fmt.Sprintf(" at line %d, column %d", 1+bytes.Count(before, []byte("\n")), column)
	}

	// Unlike the parser, encoding/json accepts invalid UTF-8 and unpaired surrogates. JavaScript
	// writes such a surrogate for a string that was truncated inside a character.
	isMalformed := err != errJSONDepth && err != errExtraJSON
	switch {
	case !utf8.Valid(src), isMalformed && !hasPosition:
		err = errors.New("want UTF-8")
	case isMalformed:
		err = syntax
	}
	return fmt.Errorf("%sinvalid JSON%s: %w", where, position, err)
}

// place names a value in an error: by a fixed name, or else as the current position of a parser,
// which is formatted only if there is an error.
type place struct {
	name string
	in   *parser
}

func (l place) String() string {
	if l.in != nil {
		return l.in.path()
	}
	return l.name
}

// path names the value or the member's name that was read last, such as "rows[2].id".
func (p *parser) path() string {
	path, level := p.root.String(), 0
	for name := range p.StackPointer().Tokens() {
		level++
		if container, _ := p.StackIndex(level); container == '[' {
			path = shortPath(path) + "[" + name + "]"
		} else if path == "" {
			path = sanitize(name)
		} else {
			path = shortPath(path) + "." + sanitize(name)
		}
	}
	return path
}

// pathBytes limits the length of a path in an error.
const pathBytes = 256

func shortPath(name string) string {
	if len(name) <= pathBytes {
		return name
	}
	return "…" + strings.ToValidUTF8(name[len(name)-pathBytes/2:], "")
}

func errOverBudget(name string) error {
	return fmt.Errorf("%s: too many items: decoding is limited to %d MiB of memory plus %d bytes per input byte",
		cmp.Or(name, "the arguments"), value.UntrustedBytes>>20, value.UntrustedFactor)
}
