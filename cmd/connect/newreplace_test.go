package main

import (
	"os"
	"path/filepath"
	"runtime/debug"
	"strconv"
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
	_, stdout, stderr := runIn(t, dir, newCommand("queue")...)
	goMod, err := os.ReadFile(filepath.Join(dir, "queue", "go.mod"))
	if err != nil || !strings.Contains(string(goMod), "replace "+modulePath+" => ") {
		t.Fatalf("go.mod: %q, %v\n%s", goMod, err, stderr)
	}
	if !strings.Contains(stdout, "replace directive") || !strings.Contains(stdout, checkout) {
		t.Errorf("the output does not name the directive and %s:\n%s", checkout, stdout)
	}
}

func TestNewFindsAUsableDependency(t *testing.T) {
	checkout, err := filepath.Abs("../..")
	if err != nil {
		t.Fatal(err)
	}
	const trimmed, pseudo = modulePath + "/cmd/connect/newsource.go", "v0.0.0-20260101000000-0123456789ab"
	local := filepath.Join(checkout, "cmd", "connect", "newsource.go")
	for _, test := range []struct {
		built debug.Module
		file  string
		want  dependency // zero for an error
	}{
		{debug.Module{Version: "(devel)"}, local, dependency{checkout: checkout}},
		{debug.Module{Version: pseudo, Sum: "h1:x"}, local, dependency{version: pseudo}},
		{debug.Module{Version: "v0.5.0"}, trimmed, dependency{version: "v0.5.0"}},
		{debug.Module{Version: "(devel)"}, trimmed, dependency{}},
		{debug.Module{Version: pseudo}, trimmed, dependency{}},
		{debug.Module{Version: "v0.5.0+dirty"}, trimmed, dependency{}},
		{debug.Module{Version: "v0.0.0", Replace: new(debug.Module)}, trimmed, dependency{}},
		{debug.Module{Version: "(devel)"}, filepath.Join(t.TempDir(), "cmd", "connect", "newsource.go"), dependency{}},
	} {
		got, err := dependencyOfBuild(test.built, test.file)
		namesFlag := err != nil && strings.Contains(err.Error(), "--source")
		if got != test.want || namesFlag != (test.want == dependency{}) {
			t.Errorf("%+v in %s: got %+v, %v, want %+v", test.built, test.file, got, err, test.want)
		}
	}

	t.Setenv("PATH", "") // the files are written before go runs
	dir := t.TempDir()
	_, _, stderr := runIn(t, dir, "new", "queue", "--source", "other")
	if files, _ := os.ReadDir(dir); len(files) > 0 || !strings.Contains(stderr, `--source "other"`) {
		t.Errorf("a missing checkout: created %v, and printed %s", files, stderr)
	}
	other := filepath.Join(dir, "my checkout")
	if err := os.Mkdir(other, 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(other, "go.mod"), []byte("module "+modulePath+"\r\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	_, _, stderr = runIn(t, dir, "new", "queue", "--source", "my checkout")
	if goMod, err := os.ReadFile(filepath.Join(dir, "queue", "go.mod")); !strings.Contains(string(goMod), " => "+strconv.Quote(other)) {
		t.Errorf("go.mod: %q, %v\n%s", goMod, err, stderr)
	}
}
