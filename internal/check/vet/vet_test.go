package vet_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/check/vet"
	"github.com/connectraft/connect/internal/test/fulltest"
)

var wantMark = regexp.MustCompile(`/[/*] want (.+?)( \*/.*)?$`)

func TestFindingsMatchWantComments(t *testing.T) {
	fulltest.Only(t)
	t.Parallel()
	for _, f := range checkWantComments(t, "testdata/till", "testdata/shop/shop.go", "testdata/shop/workflow.go",
		"testdata/shop/leader.go", "testdata/shop/nested.go", "testdata/till/main.go", "testdata/till/machine.go") {
		isAdvice := strings.HasSuffix(f.File, "leader.go") || strings.HasSuffix(f.File, "nested.go")
		if f.IsAdvice != isAdvice {
			t.Errorf("%s:%d: IsAdvice is %t", f.File, f.Line, f.IsAdvice)
		}
	}
}

func TestProcessorDependentMathIsAnError(t *testing.T) {
	fulltest.Only(t)
	t.Parallel()
	for _, f := range checkWantComments(t, "testdata/interest", "testdata/interest/interest.go") {
		if f.IsAdvice {
			t.Errorf("got the warning %s, want an error", f)
		}
	}
}

func TestMapOrderIsOnlyAWarning(t *testing.T) {
	fulltest.Only(t)
	t.Setenv("CONNECT_ADVICE", "fail")
	findings := slices.Concat(
		checkWantComments(t, "testdata/maporder", "testdata/maporder/maporder.go", "testdata/maporder/variants.go"),
		checkWantComments(t, "testdata/orderfree", "testdata/orderfree/orderfree.go"))

	for _, f := range findings {
		if want := strings.Contains(f.Problem, "order of a Go map"); f.IsWarning() != want {
			t.Errorf("IsWarning is %t for %s", f.IsWarning(), f)
		}
	}
}

func TestOnlyCertainChangesThroughAccessorsFail(t *testing.T) {
	fulltest.Only(t)
	t.Setenv("CONNECT_ADVICE", "fail")
	for _, f := range checkWantComments(t, "testdata/accessors", "testdata/accessors/certain.go", "testdata/accessors/uncertain.go") {
		if want := strings.HasSuffix(f.File, "uncertain.go"); f.IsWarning() != want {
			t.Errorf("IsWarning is %t for %s", f.IsWarning(), f)
		}
	}
}

// checkWantComments analyzes the package in dir, and compares the findings with the comments of the files. It returns the findings.
func checkWantComments(t *testing.T, dir string, files ...string) []vet.Finding {
	t.Helper()
	want := map[string]string{}
	for _, name := range files {
		text, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		for i, line := range strings.Split(string(text), "\n") {
			if m := wantMark.FindStringSubmatch(strings.TrimSpace(line)); m != nil {
				want[fmt.Sprintf("%s:%d", filepath.FromSlash(name), i+1)] = m[1]
			}
		}
	}
	findings, err := vet.CheckStrict(t.Context(), dir, ".")
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range findings {
		place := fmt.Sprintf("%s:%d", f.File, f.Line)
		if part, ok := want[place]; !ok || !strings.Contains(f.String(), part) {
			t.Errorf("got %s\nwant %q", f, part)
		}
		delete(want, place)
	}
	for place, part := range want {
		t.Errorf("%s: no finding, want %q", place, part)
	}
	return findings
}

func TestExamplesHaveNoFindings(t *testing.T) {
	fulltest.Only(t)
	t.Parallel()
	if findings, err := vet.CheckStrict(t.Context(), "../../..", "./example/..."); err != nil || len(findings) > 0 {
		t.Errorf("CheckStrict = %v, %v; want no findings", findings, err)
	}
}

func TestErrNoSourceExcludesCompileErrors(t *testing.T) {
	dir := t.TempDir()
	if _, err := vet.Check(t.Context(), dir, "."); !errors.Is(err, vet.ErrNoSource) {
		t.Errorf("without a module: got %v, want ErrNoSource", err)
	}
	for name, text := range map[string]string{"go.mod": "module m\n", "m.go": "package m\nvar _ = missing\n"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := vet.Check(t.Context(), dir, "."); err == nil || errors.Is(err, vet.ErrNoSource) || !strings.Contains(err.Error(), "m.go:2") {
		t.Errorf("with a compile error: got %v, want an error at m.go:2", err)
	}
	t.Setenv("PATH", "")
	if _, err := vet.Check(t.Context(), dir, "."); !errors.Is(err, vet.ErrNoSource) {
		t.Errorf("without a go command: got %v, want ErrNoSource", err)
	}
}
