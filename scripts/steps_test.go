package scripts

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/test/fulltest"
)

// sampleTests is compiled together with a copy of package fulltest, in a module that has our path.
const sampleTests = `package sample

import (
	"testing"

	"github.com/connectraft/connect/internal/test/fulltest"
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
		mkdir -p "$1/internal/test" && cp -R ../internal/test/{env,full}test "$1/internal/test"
		cd "$1" && go mod init github.com/connectraft/connect
		mkdir example && printf '%s\n' 'package example' 'import "testing"' \
			'func TestAdvice(*testing.T) {} // smtest.Vet' >example/example_test.go
		CONNECT_TESTS= go test -vet=off -v ./... >first
		go test -vet=off -v $(second_pass_tests first)`, "bash", dir)
	out, err := command.CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}

	var got []string
	for _, match := range regexp.MustCompile(`(?m)^--- (\w+: \w+)`).FindAllStringSubmatch(string(out), -1) {
		got = append(got, match[1])
	}
	slices.Sort(got)
	want := []string{"PASS: TestAdvice", "PASS: TestDirect", "PASS: TestHelper", "PASS: TestReduced", "PASS: TestSubtest"}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q:\n%s", got, want, out)
	}
}

func TestStepFailsIfItChecksNothing(t *testing.T) {
	fulltest.Only(t)
	t.Parallel()

	// The go command prints $OUTPUT.
	const script = `set -euo pipefail
		source steps.sh
		eval "$(sed -n '/^formatted()/,/^}/p; /^second_pass()/,/^}/p' ../.ci/run)"
		go() { echo "$OUTPUT"; }
		second_pass_tests() { :; }
		cd "$1" && eval "$2" && summary`
	const passed = "=== RUN   TestA\n--- PASS: TestA (0.00s)\n"
	skipped := func(reason string) string {
		return "=== RUN   TestB/sub\n    b_test.go:7: " + reason + "\n    --- SKIP: TestB/sub (0.00s)\n"
	}

	for _, test := range []struct{ name, step, output, failure string }{
		{"optional test", "test_step a", passed + skipped("needs a flag"), ""},
		{"no test", "test_step a", "ok  \tsample\t0.1s [no tests to run]", "no test has passed"},
		{"only skips", "test_step a", skipped("needs a flag"), "no test has passed"},
		{"missing program", "test_step a", passed + skipped("not installed: strace"), "not installed: strace"},
		{"required test", "no_skips test_step a", passed + skipped("no mounts"), "must not be skipped: TestB/sub no mounts"},
		{"long test in the second pass", "step a second_pass", passed + skipped("a long test: it runs with -processes"), ""},
		{"skip in the second pass", "step a second_pass", passed + skipped("no cachestat"), "must not be skipped"},
		{"formatted file", "echo 'package a' >a.go; step a formatted", "", ""},
		{"unformatted file", "echo 'package  a' >a.go; step a formatted", "", "gofmt would change"},
		{"syntax error", "echo 'package a; func a( {' >a.go; step a formatted", "", "a.go:1"},
	} {
		t.Run(test.name, func(t *testing.T) {
			command := exec.CommandContext(t.Context(), "bash", "-c", script, "bash", t.TempDir(), test.step)
			command.Env = append(os.Environ(), "OUTPUT="+test.output)

			out, err := command.CombinedOutput()
			if (err != nil) != (test.failure != "") || !strings.Contains(string(out), test.failure) {
				t.Errorf("got %v, want the failure %q in:\n%s", err, test.failure, out)
			}
		})
	}
}
