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

// Every event kind needs a series from startup. Otherwise an alert would miss its first event.
func TestEveryEventKindHasASeriesAtStartup(t *testing.T) {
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
			t.Errorf("eventKinds lacks %s", value)
		}
		return true
	})
	if kinds == 0 {
		t.Error("found no EventKind constants")
	}
}
