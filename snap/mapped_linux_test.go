package snap

import (
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/test/fulltest"
)

// mapped returns the resident size of this process's mappings of files in dir, in KiB.
func mapped(t *testing.T, dir string) (sum int) {
	t.Helper()
	maps, err := os.ReadFile("/proc/self/smaps")
	if err != nil {
		t.Skip("needs /proc: ", err)
	}
	if dir, err = filepath.EvalSymlinks(dir); err != nil { // as /proc shows it
		t.Fatal(err)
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

// Snapshots are written and read through a memory mapping. The resident size must not grow with the file.
func TestResidentMemoryOfMappingIsBounded(t *testing.T) {
	fulltest.Only(t)
	const blocks, maxKiB = 60, 5 << 10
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
	peak := 0
	for range blocks {
		if _, err := io.WriteString(w, block); err != nil {
			t.Fatal(err)
		}
		peak = max(peak, mapped(t, dir))
	}
	if _, err := w.Commit(); err != nil {
		t.Fatal(err)
	}
	if peak > maxKiB {
		t.Errorf("%d KiB are mapped while a snapshot of %d MiB is written, want at most %d", peak, blocks, maxKiB)
	}
	r, err := s.Load(1, 5)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	peak = 0
	for range blocks {
		if _, err := io.CopyN(io.Discard, r, int64(len(block))); err != nil {
			t.Fatal(err)
		}
		peak = max(peak, mapped(t, dir))
	}
	if peak == 0 || peak > maxKiB {
		t.Errorf("%d KiB are mapped while a snapshot of %d MiB is read, want some and at most %d", peak, blocks, maxKiB)
	}
}
