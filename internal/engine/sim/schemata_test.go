package sim

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/test/mutanttest"
)

// mutantVariable is the environment variable that selects a mutant in a binary that was built from schemata.
const mutantVariable = "CONNECT_SIM_MUTANT"

// schemata combines source mutants into one program, so that the simulation is compiled once for all of them. Each mutated function
// starts with one branch per mutant, which runs the mutated body instead of the original. The keys are file paths.
type schemata map[string]*splitFile

// splitFile is a Go file, split around the bodies of its functions.
type splitFile struct {
	pkg       string
	outside   []string // the text before each body, and after the last one
	functions []function
}

type function struct {
	results  string // the result list of the signature
	body     string // without its braces
	branches string // the mutants' code, to be inserted before body
}

func splitSource(t *testing.T, text string) *splitFile {
	t.Helper()
	file, err := parser.ParseFile(token.NewFileSet(), "", text, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	between := func(from, to token.Pos) string { return text[from-file.FileStart : to-file.FileStart] }
	split, next := &splitFile{pkg: file.Name.Name}, file.FileStart
	for _, declaration := range file.Decls {
		if f, ok := declaration.(*ast.FuncDecl); ok && f.Body != nil {
			split.outside = append(split.outside, between(next, f.Body.Lbrace+1))
			split.functions = append(split.functions,
				function{results: between(f.Type.Params.End(), f.Type.End()), body: between(f.Body.Lbrace+1, f.Body.Rbrace)})
			next = f.Body.Rbrace
		}
	}
	split.outside = append(split.outside, between(next, file.FileEnd))
	return split
}

// add includes a mutant. It returns false if the mutant changes more than function bodies, and therefore needs its own build.
func (s schemata) add(t *testing.T, name string, source mutanttest.Source) bool {
	t.Helper()
	mutated := map[string]*splitFile{}
	for path, text := range source {
		if s[path] == nil {
			original, err := os.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			s[path] = splitSource(t, string(original))
		}
		mutated[path] = splitSource(t, text)
		if !slices.Equal(mutated[path].outside, s[path].outside) {
			return false
		}
	}
	for path, file := range mutated {
		for i, f := range file.functions {
			if original := &s[path].functions[i]; f.body != original.body {
				original.branches += f.branch(name)
			}
		}
	}
	return true
}

// branch returns a statement that runs f if the mutant is selected. A function literal gives the body its own labels and named results.
func (f function) branch(mutant string) string {
	if f.results == "" {
		return fmt.Sprintf("\nif selectedMutant == %q { func() {%s}(); return }\n", mutant, f.body)
	}
	return fmt.Sprintf("\nif selectedMutant == %q { return func() %s {%s}() }\n", mutant, f.results, f.body)
}

// source returns the combined files, and for each of their packages a file that declares selectedMutant.
func (s schemata) source() mutanttest.Source {
	source := mutanttest.Source{}
	for path, file := range s {
		var text strings.Builder
		for i, f := range file.functions {
			text.WriteString(file.outside[i] + f.branches + f.body)
		}
		source[path] = text.String() + file.outside[len(file.functions)]
		source[filepath.Join(filepath.Dir(path), "selectedmutant.go")] =
			fmt.Sprintf("package %s\nimport \"os\"\nvar selectedMutant = os.Getenv(%q)\n", file.pkg, mutantVariable)
	}
	return source
}
