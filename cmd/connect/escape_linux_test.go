package main_test

import (
	"bufio"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/internal/test/proctest"
)

const (
	controlText = "a\x1b[2J\u009b\u202e\x9b"
	escapedText = `a\x1b[2J\u009b\u202e\x9b`
)

func TestErrorsAreEscaped(t *testing.T) {
	t.Parallel()
	if r := expect(t, 2, "wal", "stat", controlText); !strings.Contains(r.stderr, escapedText) {
		t.Errorf("stderr = %q, want escaped control characters", r.stderr)
	}
}

// connect replay escapes control characters in a service binary's output.
func TestReplayIsEscaped(t *testing.T) {
	program := filepath.Join(t.TempDir(), "program")
	if err := proctest.WriteScript(program, `echo "$2"; echo "$2" >&2`); err != nil {
		t.Fatal(err)
	}
	if r := expect(t, 0, "replay", program, controlText); r.stdout != escapedText+"\n" || r.stderr != escapedText+"\n" {
		t.Errorf("stdout = %q, stderr = %q; want both escaped", r.stdout, r.stderr)
	}
	if r := expect(t, 0, "replay", program, controlText, "get"); r.stdout != controlText+"\n" {
		t.Errorf("read response on a pipe = %q, want it unescaped", r.stdout)
	}

	t.Run("terminal", func(t *testing.T) {
		fulltest.Only(t)
		tty, screen := terminal(t)
		defer tty.Close()
		command := exec.Command(proctest.Self(t), "replay", program, controlText, "get")
		command.Stdout = tty
		if err := command.Run(); err != nil {
			t.Fatal(err)
		}
		if line, err := bufio.NewReader(screen).ReadString('\n'); strings.TrimSpace(line) != escapedText {
			t.Errorf("read response on a terminal = %q, %v; want it escaped", line, err)
		}
	})
}
