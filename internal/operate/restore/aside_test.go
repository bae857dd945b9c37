package restore_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/connectraft/connect/internal/engine/identity/generation"
	"github.com/connectraft/connect/internal/operate/restore"
	"github.com/connectraft/connect/wal"
)

// writeFiles creates files that contain their own names.
func writeFiles(t *testing.T, dir string, names ...string) {
	t.Helper()
	for _, name := range names {
		path := filepath.Join(dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(name), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
}

func wantFiles(t *testing.T, dir string, names ...string) {
	t.Helper()
	for _, name := range names {
		if content, err := os.ReadFile(filepath.Join(dir, name)); string(content) != name {
			t.Errorf("%s in %s: got %q, %v", name, dir, content, err)
		}
	}
}

func TestMoveAsideKeepsDataAndVolumes(t *testing.T) {
	dir, volume := filepath.Join(t.TempDir(), "data"), t.TempDir()
	if err := errors.Join(os.Symlink(t.TempDir(), dir), os.Symlink(volume, filepath.Join(dir, "wal"))); err != nil {
		t.Skip("needs symbolic links:", err)
	}
	data := []string{"types", "snap/1/9", "state/1/maps.db", "wal/1.wal", "wal/ended/2.wal"}
	writeFiles(t, dir, append(data, "lost+found/a", "wal/lost+found/b")...)

	for _, to := range []string{filepath.Join(dir, "snap", "old"), filepath.Join(volume, "old"), t.TempDir()} {
		if _, err := restore.MoveAside(dir, to); err == nil {
			t.Fatalf("the destination %s was accepted", to)
		}
		wantFiles(t, dir, data...)
	}

	old, err := restore.MoveAside(dir, "")
	if err := errors.Join(err, restore.CheckEmpty(dir)); err != nil {
		t.Fatal(err)
	}
	wantFiles(t, old, data...)
	wantFiles(t, dir, "lost+found/a", "wal/lost+found/b")
	if _, err := generation.Read(dir); !errors.Is(err, generation.ErrRestoring) {
		t.Errorf("got %v, want that no node can start", err)
	}

	again, err := restore.MoveAside(dir, "")
	if err := errors.Join(err, restore.Finish(dir)); err != nil || again != "" {
		t.Errorf("a repetition has created %q: %v", again, err)
	}
	if _, err := generation.Read(dir); err != nil {
		t.Error(err)
	}
}

func TestMoveAsideRefuses(t *testing.T) {
	other := t.TempDir()
	writeFiles(t, other, "notes")
	if _, err := restore.MoveAside(other, ""); err == nil {
		t.Error("a directory without a WAL was emptied")
	}

	parent := t.TempDir()
	writeFiles(t, parent, "2/wal/1.wal")
	running, err := wal.Lock(nil, filepath.Join(parent, "2", "wal"))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = running.Close() }()
	for _, dir := range []string{parent, filepath.Join(parent, "2")} {
		if _, err := restore.MoveAside(dir, ""); err == nil {
			t.Errorf("%s was emptied under a running node", dir)
		}
	}
	wantFiles(t, parent, "2/wal/1.wal")
}
