package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestNewReportsTheReplaceDirective(t *testing.T) {
	t.Setenv("PATH", "") // the files are written before go runs, which this test does not need
	checkout, err := filepath.Abs("../..")
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	_, stdout, stderr := runIn(t, dir, "new", "queue")
	goMod, err := os.ReadFile(filepath.Join(dir, "queue", "go.mod"))
	if err != nil || !strings.Contains(string(goMod), "replace "+modulePath+" => ") {
		t.Fatalf("go.mod: %q, %v\n%s", goMod, err, stderr)
	}
	if !strings.Contains(stdout, "replace directive") || !strings.Contains(stdout, checkout) {
		t.Errorf("the output does not name the directive and %s:\n%s", checkout, stdout)
	}
}
