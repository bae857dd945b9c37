package snap

import (
	"io"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/test/fulltest"
)

// mapped returns how much of the files in a directory counts as memory of this process, in KiB.
func mapped(t *testing.T, dir string) (sum int) {
	t.Helper()
	maps, err := os.ReadFile("/proc/self/smaps")
	if err != nil {
		t.Skip("needs /proc: ", err)
	}
	for _, found := range regexp.MustCompile(regexp.QuoteMeta(dir)+`.*\n(?:.*\n)*?Rss: +(\d+) kB`).
		FindAllStringSubmatch(string(maps), -1) {
		kib, err := strconv.Atoi(found[1])
		if err != nil {
			t.Fatal(err)
		}
		sum += kib
	}
	return sum
}

// A snapshot is written and read through a map of its file. That must not make the process as large as the file.
func TestMappedFileTakesNoMemory(t *testing.T) {
	fulltest.Only(t)
	const blocks, mostKiB = 60, 5 << 10
	dir, block := t.TempDir(), strings.Repeat("x", 1<<20)
	s, err := Open(dir, Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	w, err := s.Create(Meta{Group: 1, Index: 5, Term: 2})
	if err != nil {
		t.Fatal(err)
	}
	most := 0
	for range blocks {
		if _, err := io.WriteString(w, block); err != nil {
			t.Fatal(err)
		}
		most = max(most, mapped(t, dir))
	}
	if _, err := w.Commit(); err != nil {
		t.Fatal(err)
	}
	if most > mostKiB {
		t.Errorf("%d KiB are mapped while a snapshot of %d MiB is written, want at most %d", most, blocks, mostKiB)
	}
	r, err := s.Load(1, 5)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	most = 0
	for range blocks {
		if _, err := io.CopyN(io.Discard, r, int64(len(block))); err != nil {
			t.Fatal(err)
		}
		most = max(most, mapped(t, dir))
	}
	if most == 0 || most > mostKiB {
		t.Errorf("%d KiB are mapped while a snapshot of %d MiB is read, want some and at most %d", most, blocks, mostKiB)
	}
}
