package smtest_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/connectraft/connect/statemachine"
)

// Commit 8c8170e7 wrote the golden file for the type original, with atomic writes. Never regenerate it.
func TestRelease06HistoryTypes(t *testing.T) {
	type original struct{ Count, Sum int }
	type swapped struct{ Sum, Count int }
	dir := t.TempDir()
	if err := os.CopyFS(filepath.Join(dir, "testdata", t.Name()), os.DirFS("testdata/release-0.6")); err != nil {
		t.Fatal(err)
	}
	t.Chdir(dir)
	history := filepath.Join("testdata", t.Name(), "v1.jsonl")
	if err := os.WriteFile(history, nil, 0o600); err != nil { // rules are compared only for versions that have a history
		t.Fatal(err)
	}
	wantEchoHistory[original](t, nil, "deployed with the rules [atomic writes]")
	wantEchoHistory(t, []statemachine.On[*swapped]{statemachine.Atomic[*swapped]()}, "Count was field 1")

	unchanged := []statemachine.On[*original]{statemachine.Atomic[*original]()}
	wantEchoHistory(t, unchanged, "Commit the file")
	wantEchoHistory(t, unchanged)
}
