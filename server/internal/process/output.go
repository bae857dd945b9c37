package process

import (
	"errors"
	"io"
	"time"
)

// What a program prints must not hold it up: the reader of its stdout or stderr may stand still for hours.
// The log has a queue (package logqueue). For what is printed otherwise, by the service, by the runtime when
// it panics, or by libraries, see unblockOutput.

// outputTime is how long a message that the program ends with waits for its reader.
const outputTime = 2 * time.Second

// TimeoutWriter writes for at most outputTime, and gives up what was not read by then. It is for one
// goroutine.
type TimeoutWriter struct {
	io.Writer
	gaveUp bool
}

var errUnread = errors.New("server: the output is not read")

func (w *TimeoutWriter) Write(p []byte) (int, error) {
	if w.gaveUp {
		return 0, errUnread
	}
	type result struct {
		n   int
		err error
	}
	done, copied := make(chan result, 1), append([]byte(nil), p...)
	go func() { // it ends with the process, at the latest
		n, err := w.Writer.Write(copied)
		done <- result{n, err}
	}()
	timer := time.NewTimer(outputTime)
	defer timer.Stop()
	select {
	case r := <-done:
		return r.n, r.err
	case <-timer.C:
		w.gaveUp = true
		return 0, errUnread
	}
}

// LogOutput returns what the log is written to, and sees to it that nothing that is printed otherwise waits
// for a reader.
func LogOutput() io.Writer {
	unblockOutput()
	return stderrThatWaits()
}
