//go:build unix

package restore_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/connectraft/connect/internal/engine/identity/generation"
	"github.com/connectraft/connect/internal/operate/replay"
	"github.com/connectraft/connect/internal/operate/restore"
	"github.com/connectraft/connect/internal/system/datadir"
)

// The log is on a separate volume. A symlink stands in for the mount point, which would need root.
func TestLogOnAnotherVolume(t *testing.T) {
	t.Parallel()
	file, dir, volume := write(t, state(40, 3, "forty")), t.TempDir(), t.TempDir()
	must := func(errs ...error) {
		t.Helper()
		if err := errors.Join(errs...); err != nil {
			t.Fatal(err)
		}
	}
	checkRestore := func() {
		t.Helper()
		if _, err := generation.Read(dir); !errors.Is(err, generation.ErrRestoring) {
			t.Errorf("generation.Read during the restore = %v, want ErrRestoring", err)
		}
		m, restored := member(dir), text("")
		must(restore.Write(t.Context(), m, []string{file}))
		if _, err := replay.Run(replay.Options{Dir: dir, Group: 1, Machine: &restored}); err != nil || restored != "forty" {
			t.Errorf("restored state = %q, %v, want forty", restored, err)
		}
		if segments, _ := filepath.Glob(filepath.Join(volume, "*.wal")); len(segments) == 0 || !restore.IsWritten(m) {
			t.Errorf("segments on the volume = %v, IsWritten = %v, want at least one and true", segments, restore.IsWritten(m))
		}
	}
	must(os.Mkdir(filepath.Join(volume, "lost+found"), 0o700), os.Symlink(volume, filepath.Join(dir, "wal")))
	restore.Reserve(dir)
	checkRestore()

	// An attempt was interrupted, but it did not write the log on the volume.
	must(os.Mkdir(filepath.Join(dir, datadir.Restoring, "wal"), 0o700))
	if err := restore.Write(t.Context(), member(dir), []string{file}); !errors.Is(err, restore.ErrNotEmpty) {
		t.Errorf("Write over an unrelated log = %v, want ErrNotEmpty", err)
	}
	// Now the log on the volume belongs to the interrupted attempt.
	must(os.WriteFile(filepath.Join(volume, "restoring"), nil, 0o600))
	checkRestore()
}
