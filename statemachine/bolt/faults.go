package bolt

import (
	"runtime"
	"runtime/debug"
	"strings"

	"github.com/connectraft/connect/internal/state/boltfile"
)

// faultGuard protects a call that touches bbolt's memory-mapped pages. While it is active, an unreadable page makes
// this goroutine panic instead of crashing the process.
type faultGuard struct {
	machine  *machine
	before   bool
	returned bool // the call has not panicked
}

func (m *machine) guardFaults() faultGuard {
	return faultGuard{machine: m, before: debug.SetPanicOnFault(true)}
}

// release must be deferred. After a panic inside bbolt it creates the doubt file, so that the next Open checks the
// whole state.
func (g *faultGuard) release() {
	debug.SetPanicOnFault(g.before)
	if !g.returned && bboltPanics() {
		boltfile.MarkSuspect(g.machine.dir)
	}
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
