package system_test

import (
	"fmt"
	"io"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/connectraft/connect/internal/system/logqueue"
)

// reader is the end of a log that can stand still, or be gone.
type reader struct {
	still chan struct{} // nothing is read until it is closed; nil = it is read at once
	gone  bool
	lines []string
}

func (r *reader) Write(p []byte) (int, error) {
	if r.still != nil {
		<-r.still
	}
	if r.gone {
		return 0, io.ErrClosedPipe
	}
	r.lines = append(r.lines, strings.TrimSpace(string(p)))
	return len(p), nil
}

func newLogger(r *reader) (*slog.Logger, func()) {
	plain := slog.HandlerOptions{ReplaceAttr: func(_ []string, a slog.Attr) slog.Attr {
		if a.Key == slog.TimeKey {
			return slog.Attr{}
		}
		return a
	}}
	return logqueue.Protect(slog.New(slog.NewTextHandler(r, &plain)))
}

// Lines beyond the room of the queue are counted, and the count stands where they are missing.
func TestAReaderThatStandsStill(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &reader{still: make(chan struct{})}
		log, end := newLogger(r)
		defer end()
		log = log.With("node", 1)
		const logged = 10_000
		for i := range logged {
			log.Info("line", "i", i)
			if i == 0 {
				synctest.Wait() // for the reader to have it, or the queue would get room later
			}
		}
		close(r.still)
		synctest.Wait()
		written := len(r.lines) - 1
		last := r.lines[written]
		if !strings.Contains(last, "dropped") || written == 0 || written == logged {
			t.Fatalf("%d lines of %d, the last is %s", written, logged, last)
		}
		for i, line := range r.lines[:written] {
			if want := "level=INFO msg=line node=1 i="; !strings.HasPrefix(line, want) {
				t.Fatalf("line %d is %s, want %s…", i, line, want)
			}
		}
		if want := fmt.Sprintf("lines=%d", logged-written); !strings.HasSuffix(last, want) {
			t.Errorf("the last line is %s, want …%s", last, want)
		}
	})
}

// Lines that a handler could not write are counted too.
func TestAReaderThatComesBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &reader{gone: true}
		log, end := newLogger(r)
		log.Info("one")
		log.Info("two")
		synctest.Wait()
		r.gone = false
		log.Info("three")
		end()
		log.Info("four")
		got := strings.Join(r.lines, "\n")
		if want := "lines=2\nlevel=INFO msg=three"; !strings.HasSuffix(got, want) {
			t.Errorf("got\n%s\nwant …%s", got, want)
		}
	})
}

// Close does not wait for ever, and what is left is not written after its back.
func TestCloseIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := new(reader)
		reads := make(chan struct{})
		log, end := logqueue.Protect(slog.New(slog.NewTextHandler(writer(func(p []byte) (int, error) {
			<-reads
			return r.Write(p)
		}), nil)))
		log.Info("one")
		log.Info("two")
		end()
		close(reads)
		synctest.Wait()
		if len(r.lines) != 1 {
			t.Errorf("%q, want the one line that was under way", r.lines)
		}
	})
}

type writer func([]byte) (int, error)

func (w writer) Write(p []byte) (int, error) { return w(p) }
