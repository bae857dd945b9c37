// Package mutanttest supports mutation testing: it builds tests against deliberately broken source to check that they fail.
//
// A mutant replaces text in a copy of a file. If you change that text, update the mutant, or even the default tests fail. These
// commands run the mutants:
//
//	go test ./internal/engine/raft/replica -run Mutants -v -replica.mutants
//	go test ./internal/engine/sim -run Mutants -v -sim.mutants
package mutanttest

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
)

// Edit is one change to a source file: the path, a text that occurs exactly once in the file, and its
// replacement.
type Edit [3]string

// Source holds the mutated contents of the files that a mutant changes, by path.
type Source map[string]string

// Of applies edits in memory. Their paths are relative to dir.
func Of(t testing.TB, dir string, edits []Edit) Source {
	t.Helper()
	s := Source{}
	for _, e := range edits {
		name, from, to := e[0], e[1], e[2]
		path, err := filepath.Abs(filepath.Join(dir, filepath.FromSlash(name)))
		if err != nil {
			t.Fatal(err)
		}
		text, ok := s[path]
		if !ok {
			read, err := os.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			text = string(read)
		}
		if n := strings.Count(text, from); n != 1 {
			t.Fatalf("%s contains %d occurrences of %q, want 1", name, n, from)
		}
		s[path] = strings.Replace(text, from, to, 1)
	}
	return s
}

// Overlay writes s to temporary files, and returns the argument for the go command's flag -overlay.
func (s Source) Overlay(t testing.TB) string {
	t.Helper()
	dir, replaced := t.TempDir(), map[string]string{}
	for path, text := range s {
		replaced[path] = filepath.Join(dir, strconv.Itoa(len(replaced))+".go")
		write(t, replaced[path], []byte(text))
	}
	list, err := json.Marshal(map[string]any{"Replace": replaced})
	if err != nil {
		t.Fatal(err)
	}
	overlay := filepath.Join(dir, "overlay.json")
	write(t, overlay, list)
	return overlay
}

// Build compiles the tests of the package in dir against s, and returns the binary's path.
func (s Source) Build(t testing.TB, dir string) (binary string) {
	t.Helper()
	binary = filepath.Join(t.TempDir(), "mutant.test")
	out, err := exec.CommandContext(t.Context(), "go", "test", "-c", "-vet=off", "-ldflags=-s",
		"-overlay", s.Overlay(t), "-o", binary, "./"+dir).CombinedOutput()
	if err != nil {
		t.Fatalf("building the mutant: %v\n%s", err, out)
	}
	return binary
}

func write(t testing.TB, name string, data []byte) {
	t.Helper()
	if err := os.WriteFile(name, data, 0o600); err != nil {
		t.Fatal(err)
	}
}
