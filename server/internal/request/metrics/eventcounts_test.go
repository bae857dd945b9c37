package metrics

import (
	"go/ast"
	"go/parser"
	"go/token"
	"slices"
	"strconv"
	"testing"

	"github.com/connectraft/connect/node"
)

// An alert does not see the first event of a kind that has no series before.
func TestEveryKindOfEventIsCountedFromTheBeginning(t *testing.T) {
	t.Parallel()
	file, err := parser.ParseFile(token.NewFileSet(), "../../../../node/events.go", nil, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	kinds := 0
	ast.Inspect(file, func(n ast.Node) bool {
		spec, ok := n.(*ast.ValueSpec)
		if !ok {
			return true
		}
		if named, ok := spec.Type.(*ast.Ident); !ok || named.Name != "EventKind" {
			return true
		}
		kinds++
		value, err := strconv.Unquote(spec.Values[0].(*ast.BasicLit).Value)
		if err != nil {
			t.Fatal(err)
		}
		if !slices.Contains(eventKinds(), node.EventKind(value)) {
			t.Errorf("events of the kind %s are not counted from the beginning", value)
		}
		return true
	})
	if kinds == 0 {
		t.Error("no kind of event was found")
	}
}
