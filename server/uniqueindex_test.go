package server_test

import (
	"crypto/rand"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/internal/test/servertest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

func TestNodeRequiresEveryUniqueIndex(t *testing.T) {
	t.Parallel()
	type state struct {
		Rows    statemachine.Table[int, int]
		Indexes statemachine.Indexes
	}
	index := func(name string) *statemachine.IndexOf[*state, int, int] {
		return statemachine.Index(name, func(s *state) *statemachine.Table[int, int] { return &s.Rows },
			func(row int) statemachine.Key { return statemachine.NewKey(row) })
	}
	count := statemachine.Read("count", func(s *state, _ struct{}) (int, error) { return s.Rows.Len(), nil })
	service := func(more ...statemachine.On[*state]) server.Service {
		return server.Typed(func() *state { return new(state) }, append(more, count)...)
	}

	// None of these has to be passed.
	index("plain")
	index("removed").Unique().Until(2)
	index("retired").Until(2).UniquePerShard()
	service(index("elsewhere").Unique())

	nettest.Virtual(t, func(t *testing.T) {
		c := servertest.Start(t, service(), 1)
		c.Kill(0)

		name := strings.ToLower(rand.Text()) // the process remembers the names of earlier runs
		index(name).Unique().Since(2)
		if err := c.TryRestart(0, service()); err == nil || !strings.Contains(err.Error(), "unique index "+name) {
			t.Errorf("got %v, want an error about the index", err)
		}
		c.RestartWith(0, service(index(name).Unique().Since(2)))
	})
}
