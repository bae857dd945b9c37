package lint_test

import (
	"fmt"
	"go/ast"
	"go/format"
	"go/token"
	"slices"
	"strings"
	"testing"
)

// within reports whether a package is one of the directories or lies below one.
func within(pkg string, dirs ...string) bool {
	return slices.ContainsFunc(dirs, func(dir string) bool { return pkg == dir || strings.HasPrefix(pkg, dir+"/") })
}

// isHarness reports whether a package exists only to test others. All other packages may run in a service or in the command line.
func isHarness(pkg string) bool { return within(pkg, "internal/test", "statemachine/smtest") }

// layoutRules say which imports the folders forbid, whatever the table of edges allows. They do not apply to test files.
var layoutRules = []struct {
	rule    string
	forbids func(from, to string) bool
	// bad is an import that the rule must forbid.
	bad [2]string
}{
	{
		"harnesses are not linked into a service",
		func(from, to string) bool { return !isHarness(from) && isHarness(to) },
		[2]string{"node", "internal/test/crashfs"},
	},
	{
		"internal/system is the bottom layer, and imports nothing outside itself",
		func(from, to string) bool { return within(from, "internal/system") && !within(to, "internal/system") },
		[2]string{"internal/system/dial", "config"},
	},
	{
		"internal/raft does not know the layers that run it and serve it",
		func(from, to string) bool {
			return within(from, "internal/raft") &&
				within(to, "node", "server", "internal/operate", "internal/protocol", "internal/security")
		},
		[2]string{"internal/raft/drive", "internal/protocol/wire"},
	},
	{
		"the parts of the server do not import the package that puts them together",
		func(from, to string) bool { return within(from, "server/internal") && to == "server" },
		[2]string{"server/internal/port/redis", "server"},
	},
}

func TestImportsFollowTheLayout(t *testing.T) {
	files := sources(t)
	for _, r := range layoutRules {
		// A rule about a folder that has been renamed would forbid nothing.
		for _, pkg := range r.bad {
			if !slices.ContainsFunc(files, func(s source) bool { return s.dir == pkg }) {
				t.Errorf("%s: its example names %s, which does not exist", r.rule, pkg)
			}
		}
		if !r.forbids(r.bad[0], r.bad[1]) {
			t.Errorf("%s: the rule lets %s import %s", r.rule, r.bad[0], r.bad[1])
		}
		for _, s := range files {
			for _, path := range s.imports() {
				if to, ours := strings.CutPrefix(path, module); ours && !s.test && r.forbids(s.dir, to) {
					t.Errorf("%s imports %s: %s", s.path, to, r.rule)
				}
			}
		}
	}
}

// copiedLines is the length from which repeated code has to become a function.
const copiedLines = 20

// codeLine is a line of a declaration without its indentation.
type codeLine struct {
	text        string
	declaration string // where the declaration begins
}

// codeLines returns the lines of a file without imports, comments and empty lines.
func codeLines(t *testing.T, s source) (lines []codeLine) {
	t.Helper()
	for _, d := range s.ast.Decls {
		if g, ok := d.(*ast.GenDecl); ok && g.Tok == token.IMPORT {
			continue
		}
		var code strings.Builder
		if err := format.Node(&code, s.set, d); err != nil {
			t.Fatal(err)
		}
		for line := range strings.Lines(code.String()) {
			line, _, _ = strings.Cut(line, "// ")
			if text := strings.Join(strings.Fields(line), " "); text != "" && text != "//" {
				lines = append(lines, codeLine{text, s.place(d.Pos())})
			}
		}
	}
	return lines
}

func TestNoCodeIsCopied(t *testing.T) {
	first := make(map[[copiedLines]string]string) // where each run of lines was seen first
	var copies []string
	for _, s := range sources(t) {
		isSecondVersion := within(s.dir, "example/chat/v2", "example/orders/v2") // an edited copy, for readers to diff
		if s.test || isHarness(s.dir) || isSecondVersion {
			continue
		}
		lines := codeLines(t, s)
		for ; len(lines) >= copiedLines; lines = lines[1:] {
			var run [copiedLines]string
			for i := range run {
				run[i] = lines[i].text
			}
			if original, seen := first[run]; seen {
				copies = append(copies, fmt.Sprintf("%s repeats %d lines or more of %s", lines[0].declaration, copiedLines, original))
			} else {
				first[run] = lines[0].declaration
			}
		}
	}
	for _, c := range slices.Compact(copies) {
		t.Error(c)
	}
}
