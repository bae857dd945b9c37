package restore_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/connectraft/connect/internal/engine/identity/generation"
	"github.com/connectraft/connect/internal/operate/restore"
	"github.com/connectraft/connect/internal/system/datadir"
)

func TestCanceledWriteLeavesOnlyTheReservation(t *testing.T) {
	dir, files := t.TempDir(), []string{write(t, state(40, 3, "forty"))}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := restore.Write(ctx, member(dir), files); !errors.Is(err, context.Canceled) {
		t.Fatalf("got %v, want a cancellation", err)
	}
	if left, err := os.ReadDir(filepath.Join(dir, datadir.Restoring)); err != nil || len(left) > 0 {
		t.Errorf("remaining files = %v, %v, want none", left, err)
	}
	if _, err := generation.Read(dir); !errors.Is(err, generation.ErrRestoring) {
		t.Errorf("generation.Read = %v, want ErrRestoring", err)
	}
	if err := restore.Write(t.Context(), member(dir), files); err != nil {
		t.Error(err)
	}
}
