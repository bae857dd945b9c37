package vet_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/check/vet"
	"github.com/connectraft/connect/internal/test/fulltest"
)

func TestFindingsCoverSyntacticVariants(t *testing.T) {
	fulltest.Only(t)
	t.Parallel()
	findings, err := vet.Check(t.Context(), "testdata/forms", ".")
	if err != nil {
		t.Fatal(err)
	}
	found := map[string]vet.Finding{}
	for _, f := range findings {
		found[fmt.Sprintf("%s:%d", f.File, f.Line)] = f
	}
	names, _ := filepath.Glob("testdata/forms/*.go") // the pattern is valid
	for _, name := range names {
		text, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		for i, line := range strings.Split(string(text), "\n") {
			place := fmt.Sprintf("%s:%d", name, i+1)
			_, mark, isMarked := strings.Cut(line, "// want ")
			want, isAdvice := strings.CutPrefix(mark, "warning ")
			f, isFound := found[place]
			if isMarked && !isFound {
				t.Errorf("%s: no finding, want %q", place, mark)
			} else if isFound != isMarked || f.IsAdvice != isAdvice || !strings.Contains(f.String(), want) {
				t.Errorf("got %s\nwith IsAdvice %t, want %q", f, f.IsAdvice, mark)
			}
		}
	}
}
