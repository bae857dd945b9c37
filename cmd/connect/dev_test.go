package main

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/connectraft/connect/cmd/connect/internal/cli"
	"github.com/connectraft/connect/cmd/connect/internal/clusterfile"
	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/internal/test/proctest"
)

// TestDevReportsStartupErrors covers programs that are missing, do not build or exit at startup, and invalid arguments.
func TestDevReportsStartupErrors(t *testing.T) {
	fulltest.Only(t)
	t.Parallel()
	f := newDevFolder(t, 1, 0)
	dir := f.dir
	connect := func(args ...string) (code int, stderr string) {
		var output strings.Builder
		command := f.command(args...)
		command.Stderr = &output
		code = proctest.ExitCode(command.Run())
		return code, output.String()
	}
	if code, stderr := connect("dev", "missing"); code != cli.ExitUsage || !strings.Contains(stderr, "missing") {
		t.Errorf("exit code %d: %s", code, stderr)
	}
	if code, stderr := connect("dev"); code != cli.ExitFailed || !strings.Contains(stderr, "failed to build") {
		t.Errorf("a directory without a program: exit code %d: %s", code, stderr)
	}
	if err := proctest.WriteScript(filepath.Join(dir, "fails"), "echo first\necho the port is in use\nexit 1\n"); err != nil {
		t.Fatal(err)
	}
	if code, stderr := connect("dev", "fails"); code != cli.ExitFailed || !strings.Contains(stderr, ": the port is in use\n") {
		t.Errorf("a program that fails: exit code %d: %s", code, stderr)
	}
	if err := proctest.WriteScript(filepath.Join(dir, "fails"), "echo \"got $7=$8.\"\nexit 1\n"); err != nil {
		t.Fatal(err)
	}
	if _, stderr := connect("dev", "fails", "--", "-name", "a b"); !strings.Contains(stderr, "got -name=a b.") {
		t.Errorf("the program did not receive its flags: %s", stderr)
	}
	for want, args := range map[string][]string{`"other"`: {"dev", "fails", "other"}, `"-data=x"`: {"dev", "--", "-data=x"}} {
		if code, stderr := connect(args...); code != cli.ExitUsage || !strings.Contains(stderr, want) {
			t.Errorf("%q: exit code %d: %s", args, code, stderr)
		}
	}
	if err := proctest.WriteScript(filepath.Join(dir, "fails"), "exit 1\n"); err != nil {
		t.Fatal(err)
	}
	if code, stderr := connect("dev", "fails"); code != cli.ExitFailed || strings.Contains(stderr, "the port is in use") {
		t.Errorf("a program without output: exit code %d, want a failure without the previous run's output: %s", code, stderr)
	}
}

// TestDevRejectsDataOfAnotherProgram checks that a data directory can be reused only by the program that created it.
func TestDevRejectsDataOfAnotherProgram(t *testing.T) {
	fulltest.Only(t)
	t.Chdir(newDevFolder(t, 1, 0).dir)
	for _, name := range []string{"seats", "queue"} {
		if err := os.Mkdir(name, 0o755); err != nil {
			t.Fatal(err)
		}
		for file, text := range map[string]string{"go.mod": "module " + name + "\n", "main.go": "package main\n\nfunc main() {}\n"} {
			if err := os.WriteFile(filepath.Join(name, file), []byte(text), 0o644); err != nil {
				t.Fatal(err)
			}
		}
	}
	dev := func(program string) (code int, stderr string) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		errs := new(bytes.Buffer)
		code = run(ctx, []string{"dev", program}, &cancelingWriter{text: "started as process", end: cancel}, errs)
		return code, errs.String()
	}
	mustStart := func(program, when string) {
		t.Helper()
		if code, stderr := dev(program); code != cli.ExitOK {
			t.Errorf("%s %s: exit code %d: %s", program, when, code, stderr)
		}
	}
	data := filepath.Join(clusterfile.DevDir, "1", "wal")
	if err := os.MkdirAll(data, 0o755); err != nil {
		t.Fatal(err)
	}
	mustStart("queue", "with the data of an earlier release, which does not record its program")
	mustStart("seats", "after that")
	if err := os.RemoveAll(data); err != nil {
		t.Fatal(err)
	}
	mustStart("queue", "without data")
	mustStart("seats", "after a program that has left no data")
	if err := os.MkdirAll(data, 0o755); err != nil {
		t.Fatal(err)
	}
	mustStart("seats", "with its data")
	if code, stderr := dev("queue"); code != cli.ExitFailed || !strings.Contains(stderr, "contains data of seats") {
		t.Errorf("another program: exit code %d: %s", code, stderr)
	}
	if err := os.RemoveAll(clusterfile.DevDir); err != nil {
		t.Fatal(err)
	}
	if code, stderr := dev("queue"); code != cli.ExitOK {
		t.Errorf("without the data: exit code %d: %s", code, stderr)
	}
}

// cancelingWriter calls end once the output contains text.
type cancelingWriter struct {
	bytes.Buffer
	text string
	end  func()
}

func (u *cancelingWriter) Write(b []byte) (int, error) {
	n, err := u.Buffer.Write(b)
	if strings.Contains(u.String(), u.text) {
		u.end()
	}
	return n, err
}

// TestDevIsInterrupted cancels connect dev before the program is built.
func TestDevIsInterrupted(t *testing.T) {
	t.Chdir(newDevFolder(t, 1, 0).dir)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	var out, stderr bytes.Buffer
	if code := run(ctx, []string{"dev"}, &out, &stderr); code != cli.ExitOK || stderr.Len() > 0 {
		t.Errorf("exit code %d: %s", code, &stderr)
	}
}
