package main_test

import (
	"io"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/internal/test/proctest"
)

// connectInto runs the program with a device as its standard output.
func connectInto(t *testing.T, device string, args ...string) (code int, stderr string) {
	t.Helper()
	out, err := os.OpenFile(device, os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer out.Close()
	var output strings.Builder
	cmd := exec.Command(proctest.Self(t), args...)
	cmd.Dir, cmd.Stdout, cmd.Stderr = t.TempDir(), out, &output
	return proctest.ExitCode(cmd.Run()), output.String()
}

// A command whose output cannot be written may still have taken effect, so it exits with code 3, not with a usage error.
func TestUnwritableOutput(t *testing.T) {
	fulltest.Only(t)
	t.Parallel()
	f := newFake(t, 3, 1)
	for _, args := range [][]string{{"drain", "1"}, {"status"}, {"member", "list", "--json"}, {"events"}} {
		code, output := connectInto(t, "/dev/full", append(args, "--admin", f.address(1))...)
		if code != 3 || strings.Count(output, syscall.ENOSPC.Error()) != 1 {
			t.Errorf("%q: exit code %d, want 3; stderr = %q", args, code, output)
		}
	}
}

// A device on standard output is not necessarily a terminal.
func TestBackupToDevNull(t *testing.T) {
	t.Parallel()
	f := newFake(t, 3, 1)
	content := smallBackup(t)
	f.set(func() { f.backup = func(_ uint64, w io.Writer) { _, _ = w.Write(content) } })
	if code, output := connectInto(t, os.DevNull, "backup", "--admin", f.address(1)); code != 0 {
		t.Errorf("exit code %d; stderr = %q", code, output)
	}
}
