package process

import (
	"errors"
	"io"
	"time"
)

// Printing must not block the program: the reader of its stdout or stderr may hang for hours. The log has a queue
// (package logqueue). unblockOutput covers what the service, libraries and a panicking runtime print.

// outputTime is how long the last message of a program waits for its reader.
const outputTime = 2 * time.Second

// TimeoutWriter gives up on a write after outputTime, and on all later ones. It is for one goroutine.
type TimeoutWriter struct {
	io.Writer
	gaveUp bool
}

var errUnread = errors.New("server: timed out writing output")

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

// LogOutput makes stdout and stderr non-blocking, and returns a blocking writer to stderr for the log.
func LogOutput() io.Writer {
	unblockOutput()
	return stderrThatWaits()
}
