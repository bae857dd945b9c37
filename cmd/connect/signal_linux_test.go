package main_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/operate/overview"
	"github.com/connectraft/connect/internal/test/proctest"
)

// timeout(1) sends its signal twice. The command must still report how far it got.
func TestDuplicateSignal(t *testing.T) {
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
			f.nodes[1].told = func() { // the command checks whether the member is still the leader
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
		t.Errorf("%v; stderr = %q", err, stderr.String())
	}
}

// An interrupted replay is not a usage error.
func TestReplayIsInterrupted(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	program, marker := filepath.Join(dir, "program"), filepath.Join(dir, "marker")
	if err := proctest.WriteScript(program, "echo >"+overview.ShellQuote(marker)+"\nexec tail -f /dev/null\n"); err != nil {
		t.Fatal(err)
	}
	if err := syscall.Mkfifo(marker, 0o600); err != nil {
		t.Fatal(err)
	}
	ready := make(chan struct{})
	go func() {
		_, _ = os.ReadFile(marker) // returns when the program has written
		close(ready)
	}()
	if r := connectUntil(t, ready, "replay", program, dir); r.code != 1 || !strings.HasSuffix(r.stderr, ": interrupted\n") {
		t.Errorf("exit code %d; stderr = %q", r.code, r.stderr)
	}
}

// The first signal terminates a command that is reading a long file.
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
	defer time.AfterFunc(time.Minute, func() { _ = cmd.Process.Kill() }).Stop() // in case the signal is ignored
	_ = cmd.Wait()                                                              // fails because a signal terminated the process
	if status, ok := cmd.ProcessState.Sys().(syscall.WaitStatus); !ok || status.Signal() != syscall.SIGTERM {
		t.Errorf("process state = %v, want termination by SIGTERM", cmd.ProcessState)
	}
}
