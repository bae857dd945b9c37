//go:build unix

package restore_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/connectraft/connect/internal/operate/replay"
	"github.com/connectraft/connect/internal/operate/restore"
	"github.com/connectraft/connect/internal/raft/generation"
	"github.com/connectraft/connect/internal/storage/datadir"
)

// The log has a volume of its own. A link stands in for the mount point, which needs root.
func TestLogOnAnotherVolume(t *testing.T) {
	t.Parallel()
	file, dir, volume := write(t, state(40, 3, "forty")), t.TempDir(), t.TempDir()
	must := func(errs ...error) {
		t.Helper()
		if err := errors.Join(errs...); err != nil {
			t.Fatal(err)
		}
	}
	restores := func() {
		t.Helper()
		if _, err := generation.Read(dir); !errors.Is(err, generation.ErrRestoring) {
			t.Errorf("a node may start before the restore has ended: %v", err)
		}
		m, restored := member(dir), text("")
		must(restore.Write(t.Context(), m, []string{file}))
		if _, err := replay.Run(replay.Options{Dir: dir, Group: 1, Machine: &restored}); err != nil || restored != "forty" {
			t.Errorf("the directory leads to %q, %v", restored, err)
		}
		if segments, _ := filepath.Glob(filepath.Join(volume, "*.wal")); len(segments) == 0 || !restore.IsWritten(m) {
			t.Errorf("the volume has the segments %v, and IsWritten is %v", segments, restore.IsWritten(m))
		}
	}
	must(os.Mkdir(filepath.Join(volume, "lost+found"), 0o700), os.Symlink(volume, filepath.Join(dir, "wal")))
	restore.Reserve(dir)
	restores()

	// An attempt was interrupted, but the log on the volume is not its copy.
	must(os.Mkdir(filepath.Join(dir, datadir.Restoring, "wal"), 0o700))
	if err := restore.Write(t.Context(), member(dir), []string{file}); !errors.Is(err, restore.ErrNotEmpty) {
		t.Errorf("a restore over another log ends with %v", err)
	}
	// Now it is.
	must(os.WriteFile(filepath.Join(volume, "restoring"), nil, 0o600))
	restores()
}
