package internal_test

import (
	"context"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"testing"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/server/internal/request/auth"
	"github.com/connectraft/connect/server/internal/request/metrics"
)

// With a context that has ended, a login that queues behind another's password hash gets ErrBusy.
func TestRevokedTokensDoNotQueueForPasswordHashes(t *testing.T) {
	t.Setenv("REPORT_PASSWORD", "unused")
	file := filepath.Join(t.TempDir(), "users.toml")
	if err := os.WriteFile(file, []byte(release012Users), 0o600); err != nil {
		t.Fatal(err)
	}
	logger := slog.New(slog.DiscardHandler)
	authorizer, err := auth.Open(config.Access{Users: file}, nil, logger, metrics.New(nil))
	if err != nil {
		t.Fatal(err)
	}
	defer authorizer.Close()

	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	from := &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)}
	for range 20 {
		_, err := authorizer.Password(ctx, metrics.PortClient, from, "", "revoked")
		if err != auth.ErrWrongPassword {
			t.Fatalf("got %v, want %v", err, auth.ErrWrongPassword)
		}
	}
}
