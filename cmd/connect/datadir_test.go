package main_test

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/test/proctest"
)

// expectDataDir runs a command in dir, and requires that it prints the absolute path of the subdirectory data on stderr.
func expectDataDir(t *testing.T, dir, data string, args ...string) {
	t.Helper()
	want := fmt.Sprintf("member 1 must use the data directory %q", filepath.Join(dir, data))
	var stderr strings.Builder
	cmd := exec.Command(proctest.Self(t), proctest.Unhurried(args)...)
	cmd.Dir, cmd.Stderr = dir, &stderr
	if err := cmd.Run(); err != nil || !strings.Contains(stderr.String(), want) {
		t.Errorf("%v: error %v, stderr %q; want success and %q", args, err, &stderr, want)
	}
}

func TestRestorePrintsDataDirOfInit(t *testing.T) {
	t.Parallel()
	for data, flags := range map[string][]string{"data": nil, "my queue": {"--data", "my queue"}} {
		dir := t.TempDir()
		restorable(t, filepath.Join(dir, "all.backup"))
		expect(t, 0, append([]string{"init", "127.0.0.1", "-o", filepath.Join(dir, "cluster.toml")}, flags...)...)
		expectDataDir(t, dir, data, "restore", "all.backup", "--id", "1")
	}
}

func TestRecoverPrintsDataDir(t *testing.T) {
	t.Parallel()
	f := newFake(t, 1)
	f.nodes[1].server.Close()
	for _, format := range []string{"--json=false", "--json"} {
		dir := t.TempDir()
		writeDataDir(t, filepath.Join(dir, "one"), 1, 1)
		expectDataDir(t, dir, "one", "recover", "--apply", "--abandon-living", "--admin="+f.address(1), format, "one")
	}
}
