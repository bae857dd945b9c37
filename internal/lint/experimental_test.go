package lint_test

import (
	"strings"
	"testing"
)

// A released export can never be removed, so it must not be labeled experimental.
func TestNoExportIsExperimental(t *testing.T) {
	public := publicPackages(t)
	for _, s := range sources(t) {
		if s.test || !public[s.dir] {
			continue
		}
		for _, comment := range s.ast.Comments {
			if strings.Contains(comment.Text(), "Experimental") {
				t.Errorf("%s: do not export what only Connect uses; see internal/system/private", s.place(comment.Pos()))
			}
		}
	}
}
