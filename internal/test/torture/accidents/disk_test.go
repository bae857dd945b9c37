package accidents

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/connectraft/connect/internal/test/proctest"
)

// TestPowerCut writes two files, and syncs one of them: only that one has its content afterwards.
func TestPowerCut(t *testing.T) {
	proctest.Long(t)
	s, err := newStore(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.close(); err != nil {
			t.Error(err)
		}
	})
	if s.why != "" {
		t.Skip("requires root on Linux and mkfs.ext4, to mount disks:", s.why)
	}
	d, err := s.newDisk(filepath.Join(s.dir, "A"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := d.close(); err != nil {
			t.Error(err)
		}
	})
	if err := os.Mkdir(d.data(), 0o755); err != nil {
		t.Fatal(err)
	}
	synced, unsynced := filepath.Join(d.data(), "synced"), filepath.Join(d.data(), "unsynced")
	for _, path := range []string{unsynced, synced} {
		f, err := os.Create(path)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := f.WriteString("content"); err != nil {
			t.Fatal(err)
		}
		if path == synced {
			if err := f.Sync(); err != nil {
				t.Fatal(err)
			}
		}
		if err := f.Close(); err != nil {
			t.Fatal(err)
		}
	}
	if err := d.cutPower(); err != nil {
		t.Fatal(err)
	}
	if b, err := os.ReadFile(synced); err != nil || string(b) != "content" {
		t.Errorf("what was synced reads %q, %v", b, err)
	}
	if b, _ := os.ReadFile(unsynced); len(b) > 0 {
		t.Errorf("what was not synced reads %q", b)
	}
}
