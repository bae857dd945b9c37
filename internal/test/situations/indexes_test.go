package situations

import (
	"strings"

	"github.com/connectraft/connect/internal/operate/overview"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// Suffixes of the marker files that select tableService and its injected bugs; see isEnabled.
const (
	usesTable  = ".uses-table"
	editsKey   = ".edits-key"
	addsUnique = ".adds-unique" // adds a unique index in which all rows have the same key
)

// tableService is a counter that adds a row for each increment.
func tableService() server.Service {
	type state struct {
		Count   int
		Rows    statemachine.Table[int, int]
		Indexes statemachine.Indexes
	}
	rows := func(s *state) *statemachine.Table[int, int] { return &s.Rows }
	key := func(row int) statemachine.Key { return statemachine.NewKey(row) }
	constant := func(int) statemachine.Key { return statemachine.NewKey(0) }
	if isEnabled(editsKey) {
		key = constant
	}
	declarations := []statemachine.On[*state]{
		statemachine.Index("row", rows, key),
		statemachine.Write("incr", func(s *state, _ statemachine.Meta, _ struct{}) (int, error) {
			s.Count++
			return s.Count, s.Rows.Put(s.Count, s.Count)
		}),
		statemachine.Write("pad", func(*state, statemachine.Meta, struct{}) (string, error) {
			return strings.Repeat("x", 65_000), nil
		}),
		statemachine.Write("clear", func(s *state, _ statemachine.Meta, _ struct{}) (int, error) {
			s.Rows.DeleteFunc(func(int, int) bool { return true })
			return 0, nil
		}),
	}
	if isEnabled(addsUnique) {
		declarations = append(declarations, statemachine.Index("constant", rows, constant).Unique().Since(2))
	}
	return server.Typed(func() *state { return new(state) }, declarations...)
}

func indexRows() []row {
	return []row{
		{situation: overview.IndexMismatch, hasTable: true, advice: "index row of group 1", manualFix: fixBug(editsKey), cause: func(d *drill) {
			d.await("node 1 has applied a write", func() bool { return strings.HasPrefix(d.send(d.Nodes[0], "incr"), ":") })
			d.connect("snapshot 1")
			d.Kill(d.Nodes[0])
			d.enableBug(d.Nodes[0], editsKey)
			d.StartAll()
			d.connect("status --wait --may-differ")
			d.wantFailure("status --wait")
		}},
		{situation: overview.IndexBlocked, hasTable: true, advice: "duplicate keys",
			cause: func(d *drill) {
				d.write()
				for _, n := range d.Nodes {
					d.Kill(n)
					d.enableBug(n, addsUnique)
				}
				d.StartAll()
			},
			manualFix: func(d *drill) {
				d.connect("status --wait")
				d.wantFailure("status")
				d.await("the rows are deleted", func() bool { return strings.HasPrefix(d.send(d.Nodes[0], "clear"), ":") })
			}},
	}
}
