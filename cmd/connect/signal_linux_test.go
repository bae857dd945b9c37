package main_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/test/proctest"
)

// timeout(1) sends its signal twice. The command must still report how far it got.
func TestSignalThatComesTwice(t *testing.T) {
	t.Parallel()
	f := newFake(t, 3, 1)
	var stderr strings.Builder
	cmd := exec.Command(proctest.Self(t), "drain", "1", "--admin="+f.address(1))
	cmd.Stderr = &stderr
	started := make(chan struct{})
	f.set(func() {
		f.cut = func(string) (bool, bool) {
			<-started
			_ = cmd.Process.Signal(os.Interrupt)
			f.nodes[1].told = func() { // the command asks whether the member still leads
				_ = cmd.Process.Signal(os.Interrupt)
			}
			return true, false
		}
	})
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	close(started)
	err := cmd.Wait()
	if code := proctest.ExitCode(err); code != 1 || !strings.Contains(stderr.String(), "member 1 still leads 1 groups") {
		t.Errorf("%v; it says %q", err, stderr.String())
	}
}

// An interrupted replay is not a wrong command line.
func TestReplayIsInterrupted(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	program, marker := filepath.Join(dir, "program"), filepath.Join(dir, "marker")
	if err := proctest.WriteScript(program, "echo >"+marker+"\nexec tail -f /dev/null\n"); err != nil {
		t.Fatal(err)
	}
	if err := syscall.Mkfifo(marker, 0o600); err != nil {
		t.Fatal(err)
	}
	over := make(chan struct{})
	go func() {
		_, _ = os.ReadFile(marker) // returns when the program has written
		close(over)
	}()
	if r := connectUntil(t, over, "replay", program, dir); r.code != 1 || !strings.HasSuffix(r.stderr, ": interrupted\n") {
		t.Errorf("exit code %d; it says %q", r.code, r.stderr)
	}
}

// The first signal ends a command that reads a long file.
func TestReadingIsInterrupted(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "backup")
	if err := syscall.Mkfifo(file, 0o600); err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(proctest.Self(t), "backup", "verify", file)
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	f, err := os.OpenFile(file, os.O_WRONLY, 0) // returns when the command has opened the file
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	// SIGINT would be ignored if a shell has started the tests in the background.
	if err := cmd.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	defer time.AfterFunc(time.Minute, func() { _ = cmd.Process.Kill() }).Stop() // or it would read for ever
	_ = cmd.Wait()                                                              // an error: a signal ended the process
	if status, ok := cmd.ProcessState.Sys().(syscall.WaitStatus); !ok || status.Signal() != syscall.SIGTERM {
		t.Errorf("it ended with %v", cmd.ProcessState)
	}
}
