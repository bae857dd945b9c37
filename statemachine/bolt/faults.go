package bolt

import (
	"runtime"
	"runtime/debug"
	"strings"

	"github.com/connectraft/connect/internal/state/boltfile"
)

// guard runs a function that touches bbolt's memory-mapped pages. Meanwhile an unreadable page makes
// this goroutine panic instead of crashing the process. After a panic inside bbolt, guard creates
// the doubt file, so that the next Open checks the whole state.
func (m *machine) guard(access func() error) error {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))

	hasReturned := false
	defer func() {
		if !hasReturned && bboltPanics() {
			boltfile.MarkSuspect(m.dir)
		}
	}()

	err := access()
	hasReturned = true
	return err
}

// bboltPanics reports whether the current panic was raised by bbolt, or by a page that it has read.
func bboltPanics() bool {
	callers := make([]uintptr, 64)
	frames := runtime.CallersFrames(callers[:runtime.Callers(2, callers)])
	isPanic := false
	for {
		frame, more := frames.Next()
		switch {
		case frame.Function == "runtime.gopanic":
			isPanic = true
		case isPanic && !strings.HasPrefix(frame.Function, "runtime."):
			return strings.HasPrefix(frame.Function, "go.etcd.io/bbolt")
		}
		if !more {
			return false
		}
	}
}
