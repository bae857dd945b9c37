package main_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// A node that is killed during a WAL reset leaves a directory without a log. connect status includes that directory in the connect
// recover command that it suggests.
func TestRecoverSkipsDirectoriesWithoutALog(t *testing.T) {
	t.Parallel()
	f := newFake(t, 1)
	f.nodes[1].server.Close()
	root := t.TempDir()
	survivor, unstarted, missing := filepath.Join(root, "1"), filepath.Join(root, "2"), filepath.Join(root, "3")
	writeDataDir(t, survivor, 1, 1)
	for _, dir := range []string{filepath.Join(unstarted, "wal"), filepath.Join(missing, "snap")} {
		must(os.MkdirAll(dir, 0o700))
	}
	command := []string{"recover", "--apply", "--admin=" + f.address(1)}
	for _, dir := range []string{unstarted, missing} {
		r := expect(t, 0, append(command, survivor, dir)...)
		if !strings.Contains(r.stdout, "member 1 is now the only member") || !strings.Contains(r.stderr, "skipped: "+dir) {
			t.Errorf("recover printed %q and %q", r.stdout, r.stderr)
		}
	}
	if r := expect(t, 1, append(command, unstarted, missing)...); !strings.Contains(r.stderr, "no survivor has recoverable data") {
		t.Errorf("without a survivor, recover printed %q", r.stderr)
	}
	// An empty directory may be a disk that is not mounted.
	if r := expect(t, 1, append(command, survivor, t.TempDir())...); !strings.Contains(r.stderr, "not a data directory") {
		t.Errorf("for an empty directory, recover printed %q", r.stderr)
	}
}
