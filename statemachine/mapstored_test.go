package statemachine_test

import (
	"bytes"
	"fmt"
	"io"
	"testing"

	"github.com/connectraft/connect/internal/engine/contract"
	"github.com/connectraft/connect/statemachine"
)

type largeTally struct{ Votes statemachine.Map[string, int] }

// BenchmarkLargeMap measures the encoding and decoding of a snapshot with a million keys.
func BenchmarkLargeMap(b *testing.B) {
	fill := statemachine.Write("fill", func(s *largeTally, _ statemachine.Meta, count int) (bool, error) {
		for i := range count {
			s.Votes.Set(fmt.Sprintf("name-%011d", i), 1)
		}
		return true, nil
	})
	m, err := statemachine.NewMachine(func() *largeTally { return new(largeTally) }, fill)
	if err != nil {
		b.Fatal(err)
	}
	request, _ := fill.With(1_000_000)
	if _, err := m.Apply(statemachine.Meta{Index: 1}, request.Command); err != nil {
		b.Fatal(err)
	}
	var snapshot bytes.Buffer
	if err := m.Snapshot(&snapshot); err != nil {
		b.Fatal(err)
	}

	run := func(name string, operation func() error) {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				if err := operation(); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
	run("snapshot", func() error { return contract.FreezeOf(m)(io.Discard) })
	run("restore", func() error { return m.Restore(bytes.NewReader(snapshot.Bytes())) })
}
