package main_test

import (
	"bytes"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/connectraft/connect/internal/test/proctest"
)

// result is what a run of the program gave.
type result struct {
	code           int
	stdout, stderr string
}

func connect(t testing.TB, args ...string) result {
	t.Helper()
	return connectUntil(t, nil, args...)
}

// connectUntil runs the program and interrupts it when over is closed: what a test waits for may take any
// time, so a --timeout would come too early on a busy machine.
func connectUntil(t testing.TB, over <-chan struct{}, args ...string) result {
	t.Helper()
	var stdout, stderr bytes.Buffer
	cmd := exec.Command(proctest.Self(t), proctest.Unhurried(args)...)
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	cmd.Dir = t.TempDir()
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
	var err error
	select {
	case err = <-ended:
	case <-over:
		_ = cmd.Process.Signal(os.Interrupt) // it may have ended meanwhile
		err = <-ended
	}
	return result{proctest.ExitCode(err), stdout.String(), stderr.String()}
}

// expect runs the program and fails the test on another exit code.
func expect(t testing.TB, code int, args ...string) result {
	t.Helper()
	r := connect(t, args...)
	if r.code != code {
		t.Fatalf("connect %s: exit code %d, want %d\n%s%s", strings.Join(args, " "), r.code, code,
			r.stdout, r.stderr)
	}
	return r
}

// decode reads one JSON object that is all of a line.
func decode[T any](t testing.TB, line string) T {
	t.Helper()
	var v T
	if err := json.Unmarshal([]byte(line), &v); err != nil {
		t.Fatalf("%v in %q", err, line)
	}
	return v
}

// lines splits an output into its lines.
func lines(text string) []string { return strings.Split(strings.TrimSuffix(text, "\n"), "\n") }

func TestUsage(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, test := range []struct {
		args []string
		say  string
	}{
		{[]string{"frobnicate"}, `unknown command "frobnicate"`},
		{[]string{"wal", "repair"}, `unknown command "repair"`},
		{[]string{"wal", "verify"}, "1 arg"},
		{[]string{"wal", "verify", "a", "b"}, "1 arg"},
		{[]string{"wal", "verify", "--fast", "a"}, "unknown flag: --fast"},
		{[]string{"wal", "verify", filepath.Join(t.TempDir(), "missing")}, syscall.ENOENT.Error()},
		{[]string{"wal", "stat", t.TempDir()}, "no write-ahead log found in"},
		{[]string{"wal", "stat", file}, syscall.ENOTDIR.Error()},
		{[]string{"wal", "dump", "--group", "x", "."}, "invalid argument"},
		{[]string{"status", "more"}, "unknown command"},
		{[]string{"status", "--admin", "localhost"}, "want host:port"},
		{[]string{"status", "--admin", ""}, "--admin is empty"},
		{[]string{"status", "--admin", "localhost:1, localhost:2"}, `" localhost:2": want host:port`},
		{[]string{"status", "--admin", "localhost:72O1"}, "want host:port"},
		{[]string{"member", "add", "localhost:72011", "--admin", "localhost:1"}, "want host:port"},
		{[]string{"status", "--admin", "a:1", "--config", "f"}, "none of the others"},
		{[]string{"status", "--config", "missing.toml"}, "missing.toml"},
		{[]string{"status"}, "cluster.toml"},
	} {
		r := expect(t, 2, test.args...)
		if !strings.Contains(r.stderr, test.say) || r.stdout != "" {
			t.Errorf("%q says %q and prints %q, want %q", test.args, r.stderr, r.stdout, test.say)
		}
	}
	for _, args := range [][]string{nil, {"wal"}, {"wal", "dump", "--help"}, {"status", "-h"}} {
		if r := expect(t, 0, args...); !strings.Contains(r.stdout, "Usage:") {
			t.Errorf("%q prints %q", args, r.stdout)
		}
	}
	// What follows the directory is a read, and may begin with a hyphen.
	if r := expect(t, 0, "replay", "--help"); !strings.Contains(r.stdout, "replay [flags] PROGRAM DIR [READ...]\n") {
		t.Errorf("replay --help prints %q", r.stdout)
	}
	if r := expect(t, 0, "version"); !strings.HasPrefix(r.stdout, "connect ") {
		t.Errorf("version prints %q", r.stdout)
	}
	if r := expect(t, 0, "version", "--json"); !strings.HasPrefix(r.stdout, `{"arch":`) ||
		!strings.Contains(r.stdout, `"formats":{"clients":1,"log":1,"peers":1}`) {
		t.Errorf("version --json prints %q", r.stdout)
	}
}
