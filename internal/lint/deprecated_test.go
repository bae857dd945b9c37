package lint_test

import (
	"go/ast"
	"go/token"
	"go/types"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/test/fulltest"
)

var replacementLink = regexp.MustCompile(`^Deprecated: Use \[(?:\w+\.)?(\w+)\]\.\n$`)

// A renamed export must forward to the name that its comment gives, so that go fix and a manual migration agree.
func TestDeprecatedNamesForwardToTheirReplacements(t *testing.T) {
	fulltest.Only(t)
	checked := 0
	for _, s := range sources(t) {
		if filepath.Base(s.set.Position(s.ast.Pos()).Filename) != "deprecated.go" {
			continue
		}
		for _, decl := range ungroup(s.ast.Decls) {
			var doc *ast.CommentGroup
			isVariable := false // go fix cannot inline variables
			switch d := decl.(type) {
			case *ast.FuncDecl:
				doc = d.Doc
			case *ast.GenDecl:
				doc, isVariable = d.Doc, d.Tok == token.VAR
			}
			link := replacementLink.FindStringSubmatch(doc.Text())
			if link == nil {
				continue // not a rename
			}
			checked++
			if !forwardsTo(decl, link[1]) {
				t.Errorf("%v: does not simply forward to %s", s.set.Position(decl.Pos()), link[1])
			}
			isInlined := slices.ContainsFunc(doc.List, func(c *ast.Comment) bool { return c.Text == "//go:fix inline" })
			if !isInlined && !isVariable {
				t.Errorf("%v: lacks //go:fix inline", s.set.Position(decl.Pos()))
			}
		}
	}
	if checked == 0 {
		t.Error("found no deprecated names")
	}
}

// ungroup returns decls, and a separate declaration for each documented constant or variable in a group.
func ungroup(decls []ast.Decl) []ast.Decl {
	all := slices.Clone(decls)
	for _, decl := range decls {
		group, ok := decl.(*ast.GenDecl)
		if !ok {
			continue
		}
		for _, spec := range group.Specs {
			if value, ok := spec.(*ast.ValueSpec); ok && value.Doc != nil {
				all = append(all, &ast.GenDecl{Doc: value.Doc, TokPos: value.Pos(), Tok: group.Tok, Specs: []ast.Spec{value}})
			}
		}
	}
	return all
}

// forwardsTo reports whether decl is an alias of name, or a function that only calls name with its own parameters.
func forwardsTo(decl ast.Decl, name string) bool {
	if d, ok := decl.(*ast.GenDecl); ok {
		if alias, ok := d.Specs[0].(*ast.TypeSpec); ok {
			return alias.Assign.IsValid() && types.ExprString(alias.Type) == name
		}
		return types.ExprString(d.Specs[0].(*ast.ValueSpec).Values[0]) == name
	}
	f := decl.(*ast.FuncDecl)
	if f.Recv != nil {
		name = f.Recv.List[0].Names[0].Name + "." + name
	}
	var args []string
	for _, field := range f.Type.Params.List {
		for _, param := range field.Names {
			args = append(args, param.Name)
		}
		if _, ok := field.Type.(*ast.Ellipsis); ok {
			args[len(args)-1] += "..."
		}
	}
	call := name + "(" + strings.Join(args, ", ") + ")"
	switch first := f.Body.List[0].(type) {
	case *ast.ReturnStmt:
		return types.ExprString(first.Results[0]) == call
	case *ast.ExprStmt:
		return types.ExprString(first.X) == call && len(f.Body.List) == 1
	}
	return false
}
