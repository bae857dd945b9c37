package bolt

import (
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"strings"
)

// watch stands guard over a call that works with the pages of bbolt, which are mapped memory. While it does, a page that the disk
// cannot read is a panic of this goroutine, and not the end of the process.
type watch struct {
	machine  *machine
	before   bool
	returned bool // the call has not panicked
}

func (m *machine) watch() watch { return watch{machine: m, before: debug.SetPanicOnFault(true)} }

// end is deferred. After a panic that comes from bbolt the next Open looks at the whole state.
func (w *watch) end() {
	debug.SetPanicOnFault(w.before)
	if !w.returned && bboltPanics() {
		// An error costs nothing but that look.
		_ = os.WriteFile(filepath.Join(w.machine.dir, doubtFile), nil, 0o600)
	}
}

// bboltPanics reports whether the panic under way was raised by bbolt, or by a page that it has read.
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
