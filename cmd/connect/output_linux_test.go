package main_test

import (
	"io"
	"os"
	"os/exec"
	"strings"
	"testing"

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
	var said strings.Builder
	cmd := exec.Command(proctest.Self(t), args...)
	cmd.Dir, cmd.Stdout, cmd.Stderr = t.TempDir(), out, &said
	return proctest.ExitCode(cmd.Run()), said.String()
}

// What was asked may be done when its output cannot be written, and the command line was not wrong.
func TestOutputThatCannotBeWritten(t *testing.T) {
	t.Parallel()
	f := newFake(t, 3, 1)
	for _, args := range [][]string{{"drain", "1"}, {"status"}, {"member", "list", "--json"}, {"events"}} {
		code, said := connectInto(t, "/dev/full", append(args, "--admin", f.address(1))...)
		if code != 3 || strings.Count(said, "no space left on device") != 1 {
			t.Errorf("%q: exit code %d, want 3; it says %q", args, code, said)
		}
	}
}

// Standard output that is a device is no terminal yet.
func TestBackupToNothing(t *testing.T) {
	t.Parallel()
	f := newFake(t, 3, 1)
	whole := smallBackup(t)
	f.set(func() { f.backup = func(_ uint64, w io.Writer) { _, _ = w.Write(whole) } })
	if code, said := connectInto(t, os.DevNull, "backup", "--admin", f.address(1)); code != 0 {
		t.Errorf("exit code %d; it says %q", code, said)
	}
}
