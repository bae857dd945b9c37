// Package mutanttest builds tests of this module with faults put into its source, to show that the tests find them.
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

// Of applies edits to files below a folder, without writing them.
func Of(t testing.TB, folder string, edits []Edit) Source {
	t.Helper()
	s := Source{}
	for _, e := range edits {
		name, from, to := e[0], e[1], e[2]
		path, err := filepath.Abs(filepath.Join(folder, filepath.FromSlash(name)))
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
			t.Fatalf("%s has %d places like %q, want 1", name, n, from)
		}
		s[path] = strings.Replace(text, from, to, 1)
	}
	return s
}

// Build compiles the tests of the package in the working directory, and returns the binary.
func (s Source) Build(t testing.TB) (binary string) {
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
	binary = filepath.Join(dir, "mutant.test")
	out, err := exec.CommandContext(t.Context(), "go", "test", "-c", "-overlay", overlay, "-o", binary, ".").CombinedOutput()
	if err != nil {
		t.Fatalf("the mutant is not built: %v\n%s", err, out)
	}
	return binary
}

func write(t testing.TB, name string, data []byte) {
	t.Helper()
	if err := os.WriteFile(name, data, 0o600); err != nil {
		t.Fatal(err)
	}
}
