package manual_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/test/fulltest"
)

// TestModulesOfTheGuides compiles and tests the programs from which services.md and watches.md quote.
// They are modules of their own, like a reader's, so they can use only the public API.
func TestModulesOfTheGuides(t *testing.T) {
	fulltest.Only(t)
	t.Parallel()
	const connect = "github.com/connectraft/connect"
	checkout, err := filepath.Abs(repository)
	if err != nil {
		t.Fatal(err)
	}
	read := func(path string) string {
		text, err := os.ReadFile(filepath.Join(checkout, path))
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}

	// Each module has its files in testdata, except for these.
	modules := map[string]map[string]string{
		"store":   {},
		"booking": {"seats/seats.go": read("example/seats/seats/seats.go")},
	}
	for module, files := range modules {
		dir := t.TempDir()
		if err := os.CopyFS(dir, os.DirFS("testdata/guides/"+module)); err != nil {
			t.Fatal(err)
		}

		// The module copies Connect's requirements, so the go command needs no network.
		files["go.sum"] = read("go.sum")
		files["go.mod"] = strings.Replace(read("go.mod"), connect, module, 1) +
			fmt.Sprintf("\nrequire %s v0.0.0\n\nreplace %[1]s => %q\n", connect, checkout)
		for name, text := range files {
			if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		if out, err := exec.Command("go", "test", "-C", dir, "-vet=off", "./...").CombinedOutput(); err != nil {
			t.Errorf("module %s: %v\n%s", module, err, out)
		}
	}
}
