package generation

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/system/crashfs"
)

func TestLaterGenerationsCompareGreater(t *testing.T) {
	seen := map[ID]bool{}
	last := ID("20991231235959-00000000000000ff") // created on a machine whose clock was ahead
	for range 100 {
		next := New(last)
		if next <= last || seen[next] || !pattern.MatchString(string(next)) {
			t.Fatalf("got %s, want a valid new ID greater than %s", next, last)
		}
		seen[next], last = true, next
	}
	if a, b := New(""), New(""); a == b || a <= "" {
		t.Errorf("New returned %s and %s, want distinct non-empty IDs", a, b)
	}
}

func TestSplitIdentity(t *testing.T) {
	g := New("")
	for _, c := range []struct {
		identity, cluster string
		generation        ID
	}{
		{"example", "example", ""},
		{ID("").Identity("example"), "example", ""},
		{g.Identity("example"), "example", g},
		{g.Identity("a~b"), "a~b", g}, // package node accepts any name
		{"a~b", "a~b", ""},
	} {
		if cluster, generation := Split(c.identity); cluster != c.cluster || generation != c.generation {
			t.Errorf("Split(%q) = %q, %q", c.identity, cluster, generation)
		}
	}
}

func TestWriteAndRead(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data", "1")
	if g, err := Read(dir); g != "" || err != nil {
		t.Errorf("Read of a missing directory = %q, %v, want an empty ID and nil", g, err)
	}
	for range 2 {
		g := New("")
		if err := Write(dir, g); err != nil {
			t.Fatal(err)
		}
		if got, err := Read(dir); got != g || err != nil {
			t.Errorf("read %q, %v, want %q", got, err, g)
		}
	}
	if err := Write(dir, "2b7f"); err == nil {
		t.Error("Write accepted an invalid generation")
	}
}

// Reading a corrupt file as the zero generation would let the node connect to nodes of another generation.
func TestCorruptFileIsRejected(t *testing.T) {
	intact := encode(New(""))
	for _, content := range []string{"", "\n", intact[:20], intact + "x", strings.Replace(intact, "2", "3", 1),
		strings.Repeat("x", 2000)} {
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, FileName), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		if g, err := Read(dir); err == nil {
			t.Errorf("%q was read as %q", content, g)
		}
	}
}

func TestWriteIsCrashAtomic(t *testing.T) {
	before, after := New(""), New("")
	disk := crashfs.NewMem()
	if err := write(disk, "data", before); err != nil {
		t.Fatal(err)
	}
	recording := disk.Record()
	if err := write(disk, "data", after); err != nil {
		t.Fatal(err)
	}
	recording.Stop()
	images, seen := 0, map[ID]bool{}
	for replay := recording.Replay(); ; {
		for image := range replay.CrashImages(crashfs.ImagePolicy{}) {
			g, err := read(image.FS, "data")
			if err != nil || g != before && g != after {
				t.Fatalf("crash after %d operations, image %v: read = %q, %v, want the old or new ID", replay.Position(), image, g, err)
			}
			images++
			seen[g] = true
		}
		if !replay.Next() {
			break
		}
	}
	if images == 0 || len(seen) != 2 {
		t.Errorf("%d crash images have the generations %v, want both the old and the new one", images, seen)
	}
}

// A node must not start on data that partly belongs to the next generation.
func TestReadFailsAfterInterruptedRecovery(t *testing.T) {
	dir, first := t.TempDir(), New("")
	if err := Write(dir, first); err != nil {
		t.Fatal(err)
	}
	second := New(first)
	for range 2 { // the recovery is retried
		if err := Prepare(dir, New(second)); err != nil {
			t.Fatal(err)
		}
	}
	if err := Prepare(dir, second); err != nil {
		t.Fatal(err)
	}
	if g, err := Read(dir); !errors.Is(err, ErrUnfinished) {
		t.Errorf("Read = %q, %v; want ErrUnfinished", g, err)
	}
	if g, err := Before(dir); g != first || err != nil {
		t.Errorf("before: %q, %v, want %q", g, err, first)
	}
	if err := Commit(dir); err != nil {
		t.Fatal(err)
	}
	if g, err := Read(dir); g != second || err != nil {
		t.Errorf("read %q, %v, want %q", g, err, second)
	}
}
