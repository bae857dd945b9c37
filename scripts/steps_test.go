package scripts

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"testing"

	"github.com/connectraft/connect/internal/test/fulltest"
)

// sampleTests is compiled together with a copy of package fulltest.
const sampleTests = `package sample

import (
	"testing"

	"sample/fulltest"
)

func setUp(t *testing.T) { fulltest.Only(t) }

func TestCheap(t *testing.T)     { t.Parallel() }
func TestOtherSkip(t *testing.T) { t.Skip("needs root") }
func TestDirect(t *testing.T)    { fulltest.Only(t) }
func TestHelper(t *testing.T)    { t.Parallel(); setUp(t) }
func TestSubtest(t *testing.T)   { t.Run("a b", setUp) }
func TestReduced(t *testing.T)   { fulltest.Count(1, 2) }
`

func TestSecondPassRunsEveryExpensiveTest(t *testing.T) {
	fulltest.Only(t)
	t.Parallel()
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "sample_test.go"), []byte(sampleTests), 0o600); err != nil {
		t.Fatal(err)
	}

	command := exec.CommandContext(t.Context(), "bash", "-ec", `source steps.sh
		cp -R ../internal/test/fulltest "$1" && cd "$1" && go mod init sample
		CONNECT_TESTS= go test -vet=off -v ./... >first
		go test -vet=off -v $(expensive_tests first)`, "bash", dir)
	out, err := command.CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}

	var got []string
	for _, match := range regexp.MustCompile(`(?m)^--- (\w+: \w+)`).FindAllStringSubmatch(string(out), -1) {
		got = append(got, match[1])
	}
	slices.Sort(got)
	want := []string{"PASS: TestDirect", "PASS: TestHelper", "PASS: TestReduced", "PASS: TestSubtest"}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q:\n%s", got, want, out)
	}
}
