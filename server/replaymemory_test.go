package server_test

import (
	"io"
	"os"
	"runtime"
	"strings"
	"testing"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/engine/identity/generation"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

func TestReplayOfARestoredDirectoryNeedsBoundedMemory(t *testing.T) {
	type state struct{ Texts statemachine.Map[int, string] }
	var before, during runtime.MemStats
	add := statemachine.Write("add", func(s *state, _ statemachine.Meta, count int) (bool, error) {
		for range count {
			s.Texts.Set(s.Texts.Len(), strings.Repeat("x", 64<<10))
		}
		return true, nil
	})
	measure := statemachine.Read("measure", func(s *state, _ struct{}) (int, error) {
		runtime.GC()
		runtime.ReadMemStats(&during)
		return s.Texts.Len(), nil
	})
	service := server.Typed(func() *state { return new(state) }, add, measure)
	nettest.Virtual(t, func(t *testing.T) {
		cfg, err := config.Load(writeConfig(t, t.TempDir(), ""), config.Overrides{})
		d := directory{t, cfg}
		d.must(err)
		snapshot := func(t *testing.T, s *server.Server) {
			_, err := s.Node().Group(1).Snapshot(t.Context())
			d.must(err)
		}
		// Like a restored directory, this one has a snapshot, a log and a generation, but no record of types.
		d.runs(service, sent(add, 160), snapshot, sent(add, 160), sent(add, 1))
		d.must(os.Remove(d.record()))
		d.must(generation.Write(cfg.Node.Data, generation.New("")))

		runtime.GC()
		runtime.ReadMemStats(&before)
		var out strings.Builder
		d.must(server.ReplayLog(&out, io.Discard, service, cfg.Node.Data, 1, "0", "", []string{"measure"}))
		if grown := int64(during.HeapAlloc - before.HeapAlloc); out.String() != "321\n" || grown > 6<<20 {
			t.Errorf("replay output = %q, heap growth = %d MiB; want 321 and at most 6 MiB", &out, grown>>20)
		}
	})
}
