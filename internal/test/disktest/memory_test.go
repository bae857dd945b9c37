package disktest

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/connectraft/connect/internal/system/vfs"
)

func TestPreferMemorySkipsFlushOnDisk(t *testing.T) {
	dir, args := t.TempDir(), os.Args
	t.Cleanup(func() { vfs.SkipFlush, os.Args = false, args })
	t.Setenv("GOTMPDIR", dir)

	// The sync of a closed file fails only if it is attempted.
	closed, err := vfs.OS{}.OpenFile(filepath.Join(dir, "file"), os.O_RDWR|os.O_CREATE)
	if err != nil {
		t.Fatal(err)
	}
	if err := closed.Close(); err != nil {
		t.Fatal(err)
	}
	check := func(process string, want bool) {
		t.Helper()
		for _, err := range []error{closed.Sync(), closed.SyncData()} {
			if flushes := err != nil; flushes != want {
				t.Errorf("%s: flushes = %t, want %t", process, flushes, want)
			}
		}
	}
	check("a test that only imports this package", true)

	t.Setenv(flushVariable, "")
	os.Args = []string{"test"}
	PreferMemory()
	check("a test on a disk", false)

	PreferMemory()
	check("a process that inherits its environment", true)

	t.Setenv(flushVariable, "")
	os.Args = []string{"test", "-test.bench=."}
	PreferMemory()
	check("a benchmark", true)
}
