package main

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/connectraft/connect/config"
)

// Each run generates a different cluster ID, unless --cluster sets one.
func TestGeneratedClusterIDsAreUnique(t *testing.T) {
	t.Setenv("PATH", "") // connect new writes its files before it runs go, which this test does not need
	idOf := func(subdir string, args ...string) string {
		t.Helper()
		dir := t.TempDir()
		_, _, stderr := runIn(t, dir, args...)
		c, err := config.Load(filepath.Join(dir, subdir, "cluster.toml"), config.Overrides{})
		if err != nil {
			t.Fatalf("%v: %v: %s", args, err, stderr)
		}
		return c.Cluster.ID
	}
	long := strings.Repeat("q", 63)
	for subdir, args := range map[string][]string{"": {"init", "127.0.0.1"}, "queue": newCommand("queue"), long: newCommand(long)} {
		if first := idOf(subdir, args...); first == idOf(subdir, args...) {
			t.Errorf("%v: two clusters have the id %q", args, first)
		}
	}
	if id := idOf("", "init", "--cluster", "shop", "127.0.0.1"); id != "shop" {
		t.Errorf("cluster ID = %q, want shop", id)
	}
}
