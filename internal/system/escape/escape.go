// Package escape keeps untrusted text from controlling the terminal that it is printed on.
package escape

import (
	"bytes"
	"fmt"
	"io"
	"slices"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"
)

// Writer escapes control characters, invisible characters such as bidirectional overrides, and invalid UTF-8. Tabs and line endings
// pass. JSON stays valid and keeps its values: every character that a JSON string may contain is escaped in JSON's syntax.
//
// Each Write is escaped by itself, so a character that is split between two writes appears as invalid bytes.
type Writer struct{ Raw io.Writer }

func (w Writer) Write(text []byte) (int, error) {
	escaped := text
	if slices.ContainsFunc(text, func(c byte) bool { return !isPrintableASCII(c) }) {
		escaped = appendEscaped(make([]byte, 0, len(text)), text)
	}

	if _, err := w.Raw.Write(escaped); err != nil {
		return 0, err
	}
	return len(text), nil
}

// Raw returns the destination of w if w is a Writer, else w. It is for binary data and for deliberate terminal control.
func Raw(w io.Writer) io.Writer {
	if escaping, ok := w.(Writer); ok {
		return escaping.Raw
	}
	return w
}

func isPrintableASCII(c byte) bool { return ' ' <= c && c <= '~' }

func appendEscaped(dst, text []byte) []byte {
	for len(text) > 0 {
		if c := text[0]; isPrintableASCII(c) { // the usual case needs no tables
			dst, text = append(dst, c), text[1:]
			continue
		}

		r, size := utf8.DecodeRune(text)
		isInvalid := r == utf8.RuneError && size == 1
		switch {
		case r == '\t', r == '\n', bytes.HasPrefix(text, []byte("\r\n")):
			dst = append(dst, text[0])
		case isInvalid, r < ' ':
			dst = fmt.Appendf(dst, `\x%02x`, text[0])
		case unicode.IsGraphic(r):
			dst = append(dst, text[:size]...)
		default:
			for _, unit := range utf16.AppendRune(nil, r) {
				dst = fmt.Appendf(dst, `\u%04x`, unit)
			}
		}
		text = text[size:]
	}
	return dst
}
