package metrics

import (
	"testing"
	"time"

	"github.com/connectraft/connect/server/internal/commands"
)

func BenchmarkObserve(b *testing.B) {
	spec, response := &commands.Spec{Name: "set"}, []byte("+OK\r\n")
	m := New(commands.Table{spec.Name: spec})
	b.ReportAllocs()
	for b.Loop() {
		m.Observe(spec, commands.Write, response, nil, time.Millisecond)
	}
}
