package applyerror

import (
	"strings"
	"unicode"
)

// Printable returns err, which may be nil, with a text that is safe to print within a line. An error of a state machine may quote
// a client's data, including newlines and bidirectional overrides.
func Printable(err error) error {
	if err == nil {
		return nil
	}
	return printableError{err}
}

type printableError struct{ cause error }

func (e printableError) Error() string { return printable(e.cause.Error()) }

func (e printableError) Unwrap() error { return e.cause }

// printable replaces each unprintable character with a space.
func printable(text string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsPrint(r) {
			return r
		}
		return ' '
	}, text)
}
