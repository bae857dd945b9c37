package server

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/server/internal/request/backend"
)

// The HTTP port and the client port share the file descriptor limit.
func TestPortsShareFileDescriptorLimit(t *testing.T) {
	for http, want := range map[string]struct{ few, enough int }{"": {512, 10_000}, "127.0.0.1:0": {256, 10_000}} {
		cfg := config.Default()
		cfg.Node.ID, cfg.Members = 1, []config.Member{{ID: 1, HTTP: http}}
		var log strings.Builder
		s := &Server{backend: &backend.Backend{Config: cfg, Logger: slog.New(slog.NewTextHandler(&log, nil))}}
		if few, enough := s.connectionsPerPort(1024), s.connectionsPerPort(1<<20); few != want.few || enough != want.enough {
			t.Errorf("HTTP at %q: %d and %d connections, want %+v", http, few, enough, want)
		}
		if text := log.String(); strings.Count(text, "\n") != 1 || !strings.Contains(text, "open_files=1024 state_files=0") {
			t.Errorf("HTTP at %q: want one warning that explains the lower limit, got %s", http, text)
		}
	}
}
