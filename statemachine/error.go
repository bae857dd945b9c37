package statemachine

import (
	"errors"
	"fmt"
	"runtime"
	"strings"

	"github.com/connectraft/connect/internal/engine/applyerror"
	"github.com/connectraft/connect/internal/state/typed"
)

// Error is an application error that remote callers can recognize: its code travels with the response, and errors.Is
// compares codes.
type Error struct {
	code, text string
	original   string // the service's code, if errorOf has replaced it
}

// NewError returns an error with a code and a human-readable message. The code is one uppercase word, such as TAKEN;
// NewError panics if the code is malformed. Store the error in a package-level variable next to the commands.
//
// Connect reserves the codes in the first table under "Errors" in docs/clients.md, except ERR, MEMORYFULL and QUEUETIMEOUT,
// to report that a write was not applied or that its outcome is unknown.
//
// During package initialization, NewError panics on a reserved code. After initialization, a panic would stop a running
// service, so NewError accepts the code, and clients of a typed command receive ERR instead. An error with an empty
// message may have any code; use it as a target for errors.Is.
//
// If a deployed service already returns a reserved code, keep it with [ParseError]. A changed code
// would count as divergence during the upgrade.
//
// Errors from Validate, Check and Connection keep a reserved code. So do a RESP service's NOAUTH, WRONGPASS, NOPERM,
// NOPROTO and EXECABORT, and the NOGROUP of Redis's consumer groups, which must not follow a state change.
func NewError(code, text string) *Error {
	if !isCode(code) {
		panic(fmt.Sprintf("statemachine: NewError(%q, …): the code must consist of the letters A to Z", code))
	}
	if text != "" && typed.IsClusterCode(code) && isInitializing() {
		panic(fmt.Sprintf("statemachine: %s: NewError(%q, …): %[2]s is a reserved error code, so callers would misjudge whether "+
			"their write was applied; choose another code. To match the cluster's own error, or if a running service "+
			"already returns this code, see \"Errors of your service\" in docs/clients.md", applyerror.Caller(), code))
	}
	return &Error{code: code, text: text}
}

// isInitializing reports whether the caller runs as part of the initialization of a package.
func isInitializing() bool {
	var callers [32]uintptr
	frames := runtime.CallersFrames(callers[:runtime.Callers(2, callers[:])])
	for {
		frame, more := frames.Next()
		if found := strings.HasPrefix(frame.Function, "runtime.doInit"); found || !more {
			return found
		}
	}
}

func isCode(word string) bool {
	return word != "" && strings.Trim(word, "ABCDEFGHIJKLMNOPQRSTUVWXYZ") == ""
}

// ParseError parses an error in the Redis format "CODE message". If text has no code, the code is ERR.
func ParseError(text string) *Error {
	if code, rest, ok := strings.Cut(text, " "); ok && isCode(code) {
		return &Error{code: code, text: rest}
	}
	return &Error{code: otherCode, text: text}
}

// Error returns the text.
func (e *Error) Error() string { return e.text }

// Code returns the code.
func (e *Error) Code() string { return e.code }

// Is reports whether target is an error with the same code.
func (e *Error) Is(target error) bool {
	if target == ErrNoQuery { // it has no code of its own
		return e.text == ErrNoQuery.Error()
	}
	if target == ErrHistoryReset {
		target = errCursorReset
	}
	other, ok := target.(*Error)
	return ok && (e.code == other.code || e.original != "" && e.original == other.code && other != ErrWatchLimit)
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

// errorOf is the inverse of failureOf, for the caller. An error with a code of the cluster gets the general one, and still
// matches the service's own variable.
func errorOf(failure *typed.Failure) *Error {
	if shown := failure.ForClient(); shown != failure {
		return &Error{code: shown.Code, text: shown.Text, original: failure.Code}
	}
	return &Error{code: failure.Code, text: failure.Text}
}
