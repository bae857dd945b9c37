package server_test

import (
	"bytes"
	"errors"
	"io"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/internal/test/proctest"
)

// fullPipe returns a pipe that has no room. Only the test reads from it.
func fullPipe(t *testing.T) (r, w *os.File) {
	t.Helper()
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = r.Close(), w.Close() })
	fill(t, w)
	return r, w
}

func fill(t *testing.T, w *os.File) {
	t.Helper()
	raw, err := w.SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	const setPipeSize = 1031 // F_SETPIPE_SZ
	_ = raw.Control(func(fd uintptr) {
		_, _, errno := syscall.Syscall(syscall.SYS_FCNTL, fd, setPipeSize, 1<<20)
		if errno != 0 {
			t.Error(errno)
		}
		if err := syscall.SetNonblock(int(fd), true); err != nil { // a child was given it
			t.Error(err)
		}
		for _, size := range []int{1 << 16, 1} {
			for err := error(nil); err == nil; {
				_, err = syscall.Write(int(fd), bytes.Repeat([]byte{'-'}, size))
				if err != nil && !errors.Is(err, syscall.EAGAIN) {
					t.Error(err)
				}
			}
		}
	})
}

// TestNobodyReadsTheOutput has pipes that are full before the process starts.
func TestNobodyReadsTheOutput(t *testing.T) {
	fulltest.Only(t)
	t.Parallel()
	r, stderr := fullPipe(t)
	_, stdout := fullPipe(t)
	path := writeConfig(t, t.TempDir(), "")
	p := startProgram(t, path, stdout, stderr)
	p.awaitReady()
	if got := p.do("print", waitMax); got != ":1" {
		t.Fatalf("a command that prints answers %s", got)
	}

	// The log has waited.
	read := make(chan struct{})
	var log strings.Builder
	go func() {
		defer close(read)
		chunk := make([]byte, 1<<16)
		for !strings.Contains(log.String(), "msg=serving") {
			n, err := r.Read(chunk)
			if err != nil {
				return
			}
			log.Write(chunk[:n])
		}
	}()
	select {
	case <-read:
	case <-time.After(waitMax):
		t.Fatal("the log does not come when it is read again")
	}

	fill(t, stderr)
	p.signal(syscall.SIGTERM)
	if code := p.end(waitMax); code != 0 {
		t.Errorf("exit code %d, want 0", code)
	}
}

// TestTheEndOfAProcessNobodyReads is about what the runtime and the program write when they end.
func TestTheEndOfAProcessNobodyReads(t *testing.T) {
	t.Parallel()
	proctest.Long(t)
	_, stderr := fullPipe(t)
	t.Run("panic", func(t *testing.T) {
		p := startProgram(t, writeConfig(t, t.TempDir(), ""), nil, stderr)
		p.awaitReady()
		go p.do("panic", waitMax)
		if code := p.end(waitMax); code != 2 {
			t.Errorf("exit code %d, want 2", code)
		}
	})
	t.Run("SIGQUIT", func(t *testing.T) {
		p := startProgram(t, writeConfig(t, t.TempDir(), ""), nil, stderr)
		p.awaitReady()
		p.signal(syscall.SIGQUIT)
		if code := p.end(waitMax); code != 2 {
			t.Errorf("exit code %d, want 2", code)
		}
	})
	t.Run("wrong command line", func(t *testing.T) {
		p := startProgram(t, writeConfig(t, t.TempDir(), ""), nil, stderr, "CONNECT_NODE_ID=9")
		if code := p.end(waitMax); code != 2 {
			t.Errorf("exit code %d, want 2", code)
		}
	})
}

// TestTheReaderOfTheOutputEnds closes the pipes, and sends the signals that end other programs.
func TestTheReaderOfTheOutputEnds(t *testing.T) {
	t.Parallel()
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	p := startProgram(t, writeConfig(t, t.TempDir(), ""), w, w)
	_, _ = r.Close(), w.Close()
	p.awaitReady()
	p.signal(syscall.SIGHUP, syscall.SIGPIPE, syscall.SIGUSR1, syscall.SIGUSR2, syscall.SIGTTOU,
		syscall.SIGALRM, syscall.SIGWINCH)
	if got := p.do("print", waitMax); got != ":1" {
		t.Fatalf("a command answers %s", got)
	}
	// One signal comes from the terminal and one from a parent. The process may exit between them. Delaying its shutdown would
	// not make the order reliable, because a signal that is more than a second late is meant to kill the process.
	p.signal(syscall.SIGTERM)
	if err := p.cmd.Process.Signal(syscall.SIGTERM); err != nil && !errors.Is(err, os.ErrProcessDone) {
		t.Fatal(err)
	}
	if code := p.end(waitMax); code != 0 {
		t.Errorf("exit code %d after SIGTERM, want 0", code)
	}
}

// TestAllStacksOnSIGQUIT reads slowly what is more than a pipe holds.
func TestAllStacksOnSIGQUIT(t *testing.T) {
	t.Parallel()
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	p := startProgram(t, writeConfig(t, t.TempDir(), ""), nil, w)
	_ = w.Close()
	output := make(chan []byte)
	go func() {
		all, _ := io.ReadAll(r)
		output <- all
	}()
	p.awaitReady()
	p.signal(syscall.SIGQUIT)
	if code := p.end(waitMax); code != 2 {
		t.Errorf("exit code %d, want 2", code)
	}
	if all := <-output; !bytes.Contains(all, []byte("SIGQUIT: quit")) ||
		!bytes.Contains(all, []byte("server.Main(")) {
		t.Errorf("no stacks in %s", all)
	}
}
