package process

import (
	"errors"
	"io"
	"log/slog"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/connectraft/connect/config"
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
	select {
	case r := <-done:
		return r.n, r.err
	case <-time.After(outputTime):
		w.gaveUp = true
		return 0, errUnread
	}
}

// NewLogHandler returns a handler with the configured format, and sets level to the configured level. Later changes of
// level take effect.
func NewLogHandler(w io.Writer, o config.Output, level *slog.LevelVar) slog.Handler {
	if l, ok := ParseLevel(o.Level); ok { // else it is the default
		level.Set(l)
	}
	options := &slog.HandlerOptions{Level: level}
	if o.Format == "json" {
		options.ReplaceAttr = addressAsText
		return slog.NewJSONHandler(w, options)
	}
	return slog.NewTextHandler(w, options)
}

// addressAsText makes JSON show a socket address as one string.
func addressAsText(_ []string, a slog.Attr) slog.Attr {
	if address, ok := a.Value.Any().(net.Addr); ok {
		a.Value = slog.StringValue(address.String())
	}
	return a
}

// ParseLevel accepts only the names that the configuration allows, which are fewer than slog accepts.
func ParseLevel(word string) (level slog.Level, ok bool) {
	levels := []slog.Level{slog.LevelDebug, slog.LevelInfo, slog.LevelWarn, slog.LevelError}
	i := slices.IndexFunc(levels, func(l slog.Level) bool { return LevelWord(l) == word })
	if i < 0 {
		return 0, false
	}
	return levels[i], true
}

// LevelWord returns the name of a level in the configuration.
func LevelWord(l slog.Level) string { return strings.ToLower(l.String()) }
