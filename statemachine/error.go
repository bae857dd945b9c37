package statemachine

import (
	"errors"
	"fmt"
	"strings"

	"github.com/connectraft/connect/internal/typed"
)

// Error is an error of a service that remote callers can recognize: its code travels with the answer, and errors.Is
// compares codes.
type Error struct{ code, text string }

// NewError makes an error with a code, one word in capitals such as TAKEN, and a text for people. Make it once, in a
// variable of the package that declares the commands. It panics if the code is malformed. Do not use the codes that the
// documentation of package server lists: callers would mistake the error for one of the cluster.
func NewError(code, text string) *Error {
	if !isCode(code) {
		panic(fmt.Sprintf("statemachine: NewError(%q, …): want one word of the letters A to Z", code))
	}
	return &Error{code, text}
}

func isCode(word string) bool {
	return word != "" && strings.Trim(word, "ABCDEFGHIJKLMNOPQRSTUVWXYZ") == ""
}

// ParseError reads an error from its form in the Redis protocol: its code, a space and its text. A text without a code
// gets the general one, ERR.
func ParseError(text string) *Error {
	if code, rest, ok := strings.Cut(text, " "); ok && isCode(code) {
		return &Error{code, rest}
	}
	return &Error{otherCode, text}
}

// Error returns the text.
func (e *Error) Error() string { return e.text }

// Code returns the code.
func (e *Error) Code() string { return e.code }

// Is reports whether target is an error with the same code.
func (e *Error) Is(target error) bool {
	other, ok := target.(*Error)
	return ok && e.code == other.code
}

// otherCode is the code of errors that have none of their own.
const otherCode = "ERR"

// failureOf returns the code and the text of an error, which are all that a caller receives.
func failureOf(err error) *typed.Failure {
	if err == nil {
		return nil
	}
	code := otherCode
	if e, ok := errors.AsType[*Error](err); ok {
		code = e.code
	}
	return &typed.Failure{Code: code, Text: err.Error()}
}
