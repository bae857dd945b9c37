package server_test

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// Fields that contain references are logged once for all groups. A field that makes a snapshot block commands is logged when it does so.
func TestFieldsThatDelaySnapshotsAreLogged(t *testing.T) {
	t.Parallel()
	type state struct {
		Items   statemachine.Map[int, versioned]
		Plain   statemachine.Map[int, string]
		Journal []byte
	}
	grow := statemachine.Write("grow", func(s *state, _ statemachine.Meta, size int) (bool, error) {
		s.Journal = make([]byte, size)
		return true, nil
	})
	nettest.Virtual(t, func(t *testing.T) {
		log := new(logBuffer)
		s := openTyped(t, server.Typed(func() *state { return new(state) }, grow),
			server.Options{Logger: slog.New(slog.NewTextHandler(log, nil))})
		if err := s.CreateGroup(t.Context(), 2); err != nil {
			t.Fatal(err)
		}
		for _, size := range []int{100, 2 << 20, 3 << 20} {
			if _, err := grow.Call(t.Context(), s, size); err != nil {
				t.Fatal(err)
			}
			if err := s.Snapshot(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		closeServer(t, s)
		for _, want := range []string{"fields=server_test.state.Items[].History\n", "fields=server_test.state.Journal\n",
			"group=1 field=server_test.state.Journal reason="} {
			if strings.Count(log.String(), want) != 1 {
				t.Errorf("want %q once in the log:\n%s", want, log)
			}
		}
	})
}
