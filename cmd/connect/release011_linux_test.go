package main_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/operate/backup"
)

// Release 0.11 marks a continuous backup with this file, of which only the existence counts. Never change its name.
func TestRelease011MarkerPreventsResuming(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	followedFile(t, dir, 1, map[uint64]uint64{1: 10})
	must(os.WriteFile(filepath.Join(dir, "rolled-back"), nil, 0o600))

	// If the command ignored the marker, the other cluster would end it with a different error.
	r := expect(t, 1, "backup", "--follow", dir, "--admin", reportingFake(t, "other", backup.Group{ID: 1}))
	if want := "A rollback of the cluster"; !strings.Contains(r.stderr, want) {
		t.Errorf("want %q in: %s", want, r.stderr)
	}
}
