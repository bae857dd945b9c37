package lint_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/test/fulltest"
)

// TestPublicPackagesWorkFromAnotherModule runs the tests in testdata/outside as a module of their own, which cannot import
// internal packages.
func TestPublicPackagesWorkFromAnotherModule(t *testing.T) {
	fulltest.Only(t)
	t.Parallel()
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS("testdata/outside")); err != nil {
		t.Fatal(err)
	}
	source := readFile(t, filepath.Join(dir, "outside_test.go"))
	for pkg := range publicPackages(t) {
		if !strings.Contains(source, `"`+module+pkg+`"`) {
			t.Errorf("testdata/outside does not use the public package %s", pkg)
		}
	}

	writeUserModule(t, dir)
	if out, err := exec.Command("go", "test", "-C", dir, "-vet=off", "-parallel=4").CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

// writeUserModule makes dir a module that uses this checkout. It copies Connect's requirements, so the go command needs no network.
func writeUserModule(t *testing.T, dir string) {
	t.Helper()
	checkout, err := filepath.Abs(root)
	if err != nil {
		t.Fatal(err)
	}
	path := strings.TrimSuffix(module, "/")
	goMod := strings.Replace(readFile(t, filepath.Join(root, "go.mod")), path, "example.com/outside", 1) +
		fmt.Sprintf("\nrequire %s v0.0.0\n\nreplace %[1]s => %q\n", path, checkout)
	for name, text := range map[string]string{"go.mod": goMod, "go.sum": readFile(t, filepath.Join(root, "go.sum"))} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

// publicPackages returns the directories of the libraries that other modules can import, except for the examples.
func publicPackages(t *testing.T) map[string]bool {
	public := map[string]bool{}
	for _, s := range sources(t) {
		isInternal := strings.Contains("/"+s.dir+"/", "/internal/")
		if !s.test && !isInternal && s.ast.Name.Name != "main" && !within(s.dir, "example") {
			public[s.dir] = true
		}
	}
	return public
}

func readFile(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}
