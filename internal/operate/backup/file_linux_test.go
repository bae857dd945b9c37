package backup_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/operate/backup"
)

func TestCreateFileCanBeRepeatedAfterAKill(t *testing.T) {
	dir, killed := t.TempDir(), t.TempDir()
	header := backup.Header{Cluster: "test"}
	err := backup.CreateFile(filepath.Join(dir, "out"), header, func(_ *backup.Writer, scratch string) error {
		if err := backup.CreateFile(filepath.Join(dir, "out"), header, nil); err == nil || !strings.Contains(err.Error(), "in use") {
			t.Errorf("concurrent CreateFile = %v, want an error that the file is in use", err)
		}
		if err := os.Mkdir(filepath.Join(scratch, "state"), 0o700); err != nil {
			return err
		}
		return os.CopyFS(killed, os.DirFS(dir)) // capture the files that a crash here would leave
	})
	if err != nil {
		t.Fatal(err)
	}

	err = backup.CreateFile(filepath.Join(killed, "out"), header, func(_ *backup.Writer, scratch string) error {
		return os.Mkdir(filepath.Join(scratch, "state"), 0o700)
	})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := backup.ReadFile(filepath.Join(killed, "out"), nil); err != nil {
		t.Error(err)
	}
	if left, _ := os.ReadDir(killed); len(left) != 1 {
		t.Errorf("directory contains %v, want only the backup", left)
	}
}
