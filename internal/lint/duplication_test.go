package lint_test

import (
	"fmt"
	"go/ast"
	"go/format"
	"go/token"
	"slices"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/test/fulltest"
)

// copiedLines is the minimum number of identical lines that is reported as duplicated code.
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
	fulltest.Only(t)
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
