package dev

import (
	"errors"
	"math"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/connectraft/connect/cmd/connect/internal/cli"
	"github.com/connectraft/connect/cmd/connect/internal/clusterfile"
	"github.com/connectraft/connect/cmd/connect/internal/remote"
	"github.com/connectraft/connect/config"
	_ "github.com/connectraft/connect/internal/test/envtest" // clears the user's settings
)

// TestDevWritesAClusterFile checks that a missing cluster file is generated, and that other commands find it.
func TestDevWritesAClusterFile(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.Mkdir(clusterfile.DevDir, 0o755); err != nil {
		t.Fatal(err)
	}
	if _, cfg, err := devConfig("", true); err != nil || cfg.Members[2].HTTP != "127.0.0.1:7303" {
		t.Fatalf("devConfig = %v, %v; want member 3 on HTTP port 7303", cfg, err)
	}
	c := &remote.Cluster{Command: new(cobra.Command)}
	if err := c.Locate(); err != nil || len(c.Endpoints) != 3 || c.Endpoints[0].Admin != "127.0.0.1:7201" {
		t.Errorf("Endpoints = %v, %v; want 3, starting with 127.0.0.1:7201", c.Endpoints, err)
	}
}

// Moved ports apply only to the cluster file for which they were recorded, and only while it lists the same nodes.
func TestApplyMove(t *testing.T) {
	dir := t.TempDir()
	text := "[cluster]\nid = 'a'\n[[member]]\nid = 1\nclient = '127.0.0.1:1'\npeer = \"127.0.0.1:2\"\nadmin = '127.0.0.1:3'\n"
	for _, name := range []string{"my file.toml", "other.toml", clusterfile.DevDir + "/lock", "sub/empty"} {
		writeIn(t, dir, name, text)
	}
	load := func(file string) *config.Config {
		cfg, err := config.Load(file, config.Overrides{NoNode: true})
		if err != nil {
			t.Fatal(err)
		}
		return cfg
	}
	check := func(file, want string) {
		t.Helper()
		if members, _ := clusterfile.ApplyMove(file, load(file)); members[0].Admin != want {
			t.Errorf("%s: admin address = %s, want %s", file, members[0].Admin, want)
		}
	}
	t.Chdir(dir)
	if _, err := clusterfile.WriteMove("my file.toml", load("my file.toml").Members, 10); err != nil {
		t.Fatal(err)
	}
	check("my file.toml", "127.0.0.1:13")
	check("other.toml", "127.0.0.1:3")
	t.Chdir("sub")
	check("../my file.toml", "127.0.0.1:13")
	writeIn(t, dir, "my file.toml", strings.ReplaceAll(text, ":3", ":4"))
	check("../my file.toml", "127.0.0.1:4")
}

// For a generated cluster file, moved ports still apply after connect dev exits. The original ports may belong to another service with
// the same cluster ID.
func TestApplyMoveToGeneratedFile(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	writeIn(t, dir, clusterfile.DevDir+"/lock", "")
	file, cfg, err := devConfig("", false)
	if err == nil {
		_, err = clusterfile.WriteMove(file, cfg.Members, 10)
	}
	if err != nil {
		t.Fatal(err)
	}
	moved, err := os.ReadFile(clusterfile.MovedFile)
	if err != nil {
		t.Fatal(err)
	}
	writeIn(t, dir, clusterfile.MovedFile, strings.Replace(string(moved), strconv.Itoa(os.Getpid()), strconv.Itoa(math.MaxInt32), 1))
	if members, _ := clusterfile.ApplyMove(file, cfg); members[0].Admin != "127.0.0.1:7211" {
		t.Errorf("admin address = %s, want 127.0.0.1:7211", members[0].Admin)
	}
}

// Files that connect dev did not create are kept, even if they have the name of a node's data directory or log.
func TestFreshKeepsUnrelatedFiles(t *testing.T) {
	for _, name := range []string{dataOf(2), dataOf(2) + "/notes", logOf(2) + "/notes", clusterfile.DevDir + "/owner/notes"} {
		dir := t.TempDir()
		t.Chdir(dir)
		writeIn(t, dir, name, "")
		writeIn(t, dir, dataOf(1)+"/wal/lock", "")
		err := removeData(&config.Config{Members: []config.Member{{ID: 1}, {ID: 2}}})
		if err == nil || !cli.Exists(name) || !cli.Exists(dataOf(1)) {
			t.Errorf("%s: removeData = %v, want an error and no deletions", name, err)
		}
	}
}

// Only changes to the program's build inputs trigger a rebuild.
func TestDevWatchesBuildInputs(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "a [b]")
	for name, text := range map[string]string{
		"service/go.mod":             "module service\n\ngo 1.27\n\nrequire lib v0.0.0\n\nreplace lib => ../lib\n",
		"service/cmd/main.go":        "package main\n\nimport (\n_ \"lib\"\n_ \"service/state\"\n_ \"service/later\"\n)\n",
		"service/state/state.go":     "package state\n\nimport \"embed\"\n\n//go:embed pages\nvar pages embed.FS\n",
		"service/state/pages/a.html": "", "lib/go.mod": "module lib\n", "lib/lib.go": "package lib\n",
	} {
		writeIn(t, dir, name, text)
	}
	files := (&devProgram{dir: filepath.Join(dir, "service", "cmd")}).sources(t.Context())
	for name, want := range map[string]bool{
		"service/go.mod": true, "service/cmd/main.go": true, "service/cmd/new.go": true, "service/state/state.go": true,
		"service/state/pages/a.html": true, "service/state/pages/b.html": true, "service/later/later.go": true, "lib/lib.go": true,
		"service/cmd/main_test.go": false, "service/cmd/.#main.go": false, "service/cmd/dev.log": false,
		"service/worker/main.go": false,
	} {
		var w watcher
		w.watch(files)
		writeIn(t, dir, name, "changed")
		if first, second := w.hasSettled(), w.hasSettled(); first || second != want {
			t.Errorf("%s: hasSettled = %v, then %v; want false, then %v", name, first, second, want)
		}
	}
}

func TestExitReason(t *testing.T) {
	for output, want := range map[string]string{
		"":                 "",
		"first\nlast\n":    "last",
		"a\npanic: b\n\nc": "panic: b\n\nc",
		`time=1 level=ERROR msg=stopped error="node 1: a\n\"b\""`: "node 1: a\n\"b\"",
		`{"level":"ERROR","msg":"stopped","error":"node 1: a"}`:   "node 1: a",
	} {
		if got := exitReason(output); got != want {
			t.Errorf("%q: got %q, want %q", output, got, want)
		}
	}
	if got, want := cli.Printable("a\x1b[2J\n\tb"), "a\\x1b[2J\n    b"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func writeIn(t *testing.T, dir, name, text string) {
	t.Helper()
	path := filepath.Join(dir, name)
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), cli.ReplaceFile(path, []byte(text), 0o644)); err != nil {
		t.Fatal(err)
	}
}
