package lint_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"github.com/connectraft/connect/internal/test/fulltest"
)

// registeredByRelease011 lists what importing the public packages has always added to a process. Programs may rely on it.
var registeredByRelease011 = []string{
	"route GET /debug/vars", // by package expvar, which the Prometheus client imports
}

// TestImportsDoNotChangeTheProcess runs testdata/process as a module of its own, with and without imports of all public packages.
func TestImportsDoNotChangeTheProcess(t *testing.T) {
	fulltest.Only(t)
	t.Parallel()
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS("testdata/process")); err != nil {
		t.Fatal(err)
	}
	writeUserModule(t, dir)
	want := processSettings(t, dir)
	for _, name := range registeredByRelease011 {
		want[name] = "set"
	}

	imports := "package process_test\n"
	for pkg := range publicPackages(t) {
		imports += fmt.Sprintf("import _ %q\n", module+pkg)
	}
	if err := os.WriteFile(filepath.Join(dir, "imports_test.go"), []byte(imports), 0o600); err != nil {
		t.Fatal(err)
	}
	got := processSettings(t, dir)

	names := maps.Clone(want)
	maps.Copy(names, got)
	for _, name := range slices.Sorted(maps.Keys(names)) {
		if got[name] != want[name] {
			t.Errorf("%s: got %q with the imports, want %q", name, got[name], want[name])
		}
	}
}

// processSettings builds the test binary in dir, and returns the settings that it prints.
func processSettings(t *testing.T, dir string) (settings map[string]string) {
	t.Helper()
	binary := filepath.Join(dir, "process.test")
	if out, err := exec.Command("go", "test", "-C", dir, "-c", "-vet=off", "-o", binary).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}

	run := exec.Command(binary)
	run.Env = []string{"CONNECT_ADVICE=fail", "CONNECT_STATE_STORAGE=disk", "CLUSTER_NAME=test", "AWS_REGION=test", "OTEL_SDK_DISABLED=true",
		"GOGC=150", "GOMEMLIMIT=2GiB"}
	out, err := run.CombinedOutput()
	if err == nil {
		err = json.Unmarshal(out, &settings)
	}
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return settings
}
