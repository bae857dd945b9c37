package backupcmd

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/system/warnings"
)

const repository = "../../../.."

// notStateWarnings lists the results of findWarnings that need no classification, by a part of their source.
var notStateWarnings = []string{
	"func (n *privateNode) WALVolumeWarning(",  // it is about the disk
	"func (n *privateNode) LargeFieldWarning(", // it returns the warning of package diskstate
	`m.warnings.Add(text, "group"`,             // it adds the warnings of package value
	"Warnings.Add(changedResult,",              // the constant is checked where it is declared
}

func isClassified(text string) bool {
	return slices.ContainsFunc(slices.Collect(maps.Keys(warningScopes)), func(phrase string) bool { return strings.Contains(text, phrase) })
}

func TestEveryStateWarningIsClassified(t *testing.T) {
	var found []string
	for _, dir := range []string{"internal", "node", "server", "statemachine"} {
		err := filepath.WalkDir(filepath.Join(repository, dir), func(path string, entry fs.DirEntry, err error) error {
			switch {
			case err != nil:
				return err
			case entry.Name() == "test" || entry.Name() == "testdata":
				return fs.SkipDir
			case strings.HasSuffix(path, ".go") && !strings.HasSuffix(path, "_test.go"):
				found = append(found, findWarnings(t, path)...)
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}

	for _, source := range found {
		isExempt := slices.ContainsFunc(notStateWarnings, func(part string) bool { return strings.Contains(source, part) })
		if !isExempt && !isClassified(source) {
			t.Errorf("decide whether this warning affects backups, and add a phrase of it to warningScopes:\n%s", source)
		}
	}
	for phrase := range warningScopes {
		if !strings.Contains(strings.Join(found, "\n"), phrase) {
			t.Errorf("no warning contains the phrase %q", phrase)
		}
	}
}

var (
	// addsWarning matches a call of warnings.List.Add.
	addsWarning = regexp.MustCompile(`(?i)(warnings|\blist)\.Add$`)
	// concatenation matches the operator between two string literals, with their quotes.
	concatenation = regexp.MustCompile("[\"`]\\s*\\+\\s*[\"`]")
)

// findWarnings returns the source of each state warning in a file: the calls that add one to a list, the methods that return one for the
// status, and all other strings that refer to the manual's page about them.
func findWarnings(t *testing.T, path string) (found []string) {
	content, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(strings.ToLower(string(content)), "warning") {
		return nil
	}
	file, err := parser.ParseFile(token.NewFileSet(), path, content, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	sourceOf := func(n ast.Node) string {
		source := string(content[n.Pos()-file.FileStart : n.End()-file.FileStart])
		return concatenation.ReplaceAllString(strings.ReplaceAll(source, "warnings.ChangedReplay", warnings.ChangedReplay), "")
	}

	ast.Inspect(file, func(node ast.Node) bool {
		isWarning := false
		switch n := node.(type) {
		case *ast.CallExpr:
			isWarning = addsWarning.MatchString(sourceOf(n.Fun))
		case *ast.FuncDecl:
			returnsText := n.Type.Results != nil && sourceOf(n.Type.Results) == "string"
			isWarning = strings.HasSuffix(n.Name.Name, "Warning") && returnsText
		case *ast.BinaryExpr, *ast.BasicLit:
			isWarning = strings.Contains(sourceOf(n), "docs/state-warnings.md")
		}
		if isWarning {
			found = append(found, sourceOf(node))
		}
		return !isWarning
	})
	return found
}
