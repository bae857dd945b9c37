package generation_test

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/connectraft/connect/internal/engine/identity/generation"
)

func TestRestoreFileFormat(t *testing.T) {
	const g, incarnation = "20261222081500-0123456789abcdef", 0xfedcba9876543210
	if got, ok := generation.ReadRestore("testdata", g); !ok || got != incarnation {
		t.Errorf("golden file: got %x, %t", got, ok)
	}
	if _, ok := generation.ReadRestore("testdata", generation.New(g)); ok {
		t.Error("the file is valid in a later generation")
	}

	dir := t.TempDir()
	if err := generation.WriteRestore(dir, g, incarnation); err != nil {
		t.Fatal(err)
	}
	if got, ok := generation.ReadRestore(dir, g); !ok || got != incarnation {
		t.Errorf("new file: got %x, %t", got, ok)
	}

	path := filepath.Join(dir, generation.RestoreName)
	content, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	for i := range content {
		corrupt := slices.Clone(content)
		corrupt[i] ^= 1
		if err := os.WriteFile(path, corrupt, 0o600); err != nil {
			t.Fatal(err)
		}
		if _, ok := generation.ReadRestore(dir, g); ok {
			t.Errorf("accepted %q", corrupt)
		}
	}
}
