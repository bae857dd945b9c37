package smtest

import (
	"fmt"
	"path/filepath"
	"reflect"
	"runtime"
	"strings"

	"github.com/connectraft/connect/statemachine"
)

// panicError is a panic in code of the service.
type panicError struct {
	value  any
	lines  []string // the calls in the service, the innermost first
	advice string
}

func (e *panicError) Error() string {
	return fmt.Sprintf("panic: %s\n\tat %s\n%s", excerpt(fmt.Sprint(e.value), "", 300), strings.Join(e.lines, "\n\tcalled by "), e.advice)
}

// catchPanic must be deferred. It turns the panic of a command into an error.
func catchPanic(isRead bool, err *error) {
	value := recover()
	if value == nil {
		return
	}
	advice := "Reject invalid input in a Validate() error method of the argument type, " +
		"or check the state and return an error."
	if strings.Contains(fmt.Sprint(value), "nil map") {
		advice = "Initialize the map in the state's constructor or before the first assignment, or use a statemachine.Map."
	}
	if !isRead {
		advice = "A write that panics stops the service on every node, and again after each restart. " + advice
	}
	*err = &panicError{value, panicLines(), advice}
}

// guarded calls Snapshot or Restore, and turns a panic into an error.
func guarded(f func() error) (err error) {
	defer func() {
		if value := recover(); value != nil {
			err = &panicError{value, panicLines(), "The method must handle the initial state and every state that commands can produce."}
		}
	}()
	return f()
}

// ownPackage is the prefix of the names of this package's functions.
var ownPackage = reflect.TypeFor[replica]().PkgPath() + "."

// panicLines returns the calls of a goroutine that is panicking, without those of the runtime and of Connect.
func panicLines() (lines []string) {
	callers := make([]uintptr, 64)
	frames := runtime.CallersFrames(callers[:runtime.Callers(3, callers)])
	for more := true; more && len(lines) < 6; {
		var f runtime.Frame
		f, more = frames.Next()
		switch {
		case strings.HasPrefix(f.Function, ownPackage):
			return lines
		case strings.HasPrefix(f.Function, "runtime."), strings.HasPrefix(f.Function, "internal/"),
			strings.HasPrefix(f.Function, internalPackages),
			strings.HasPrefix(f.Function, reflect.TypeFor[statemachine.Meta]().PkgPath()+"."):
		default:
			lines = append(lines, fmt.Sprintf("%s:%d, in %s", filepath.Base(f.File), f.Line, filepath.Base(f.Function)))
		}
	}
	return lines
}
