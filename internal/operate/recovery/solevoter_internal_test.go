package recovery

import (
	"bytes"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/connectraft/connect/internal/system/vfs"
)

// badSectorFS fails each read that includes the second block of a file.
type badSectorFS struct{ vfs.OS }

func (fs badSectorFS) OpenFile(name string, flag int) (vfs.File, error) {
	file, err := fs.OS.OpenFile(name, flag)
	return badSectorFile{file}, err
}

type badSectorFile struct{ vfs.File }

func (f badSectorFile) ReadAt(p []byte, offset int64) (int, error) {
	n, err := f.File.ReadAt(p, offset)
	if offset < 2*blockBytes && offset+int64(len(p)) > blockBytes {
		return 0, syscall.EIO
	}
	return n, err
}

func TestCopyOfTheWALSkipsAnUnreadableSector(t *testing.T) {
	path, want := filepath.Join(t.TempDir(), "1.wal"), bytes.Repeat([]byte("x"), 3*blockBytes+100)
	if err := os.WriteFile(path, want, 0o600); err != nil {
		t.Fatal(err)
	}
	clear(want[blockBytes : 2*blockBytes])

	if got, err := salvageFile(badSectorFS{}, path); err != nil || !bytes.Equal(got, want) {
		t.Errorf("got %d bytes with %d zeros, %v; want zeros in the second block only", len(got), bytes.Count(got, []byte{0}), err)
	}
}
