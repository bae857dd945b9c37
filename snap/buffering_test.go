package snap_test

import (
	"runtime"
	"testing"

	"github.com/connectraft/connect/internal/test/fulltest"
)

func liveHeap() int64 {
	var stats runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

// A full node has little memory to spare, so a background snapshot must not buffer the 4 MiB between two fsyncs.
func TestBackgroundWriterBuffersLittle(t *testing.T) {
	fulltest.Only(t)
	const maxBytes = 2 << 20
	w, err := open(t, t.TempDir()).Create(meta(1))
	if err != nil {
		t.Fatal(err)
	}
	w.SyncWithoutPauses()

	block := content(1, 1<<20)
	before := liveHeap()
	for written := 1; written <= 9; written++ {
		if _, err := w.Write(block); err != nil {
			t.Fatal(err)
		}
		if held := liveHeap() - before; held > maxBytes {
			t.Errorf("the writer holds %d bytes after %d MiB, want at most %d", held, written, maxBytes)
		}
	}
	if err := w.Abort(); err != nil {
		t.Error(err)
	}
}

// One member may write a snapshot in the background, and another while its group pauses. A transfer can resume from either.
func TestFileDoesNotDependOnFsyncs(t *testing.T) {
	fulltest.Only(t)
	for _, size := range []int{3 << 19, 5<<20 + 1} {
		stream := content(1, size)
		w, err := open(t, t.TempDir()).Create(meta(1))
		if err != nil {
			t.Fatal(err)
		}
		w.SyncWithoutPauses()
		if _, err := w.Write(stream); err != nil {
			t.Fatal(err)
		}
		incremental, err := w.Commit()
		if err != nil {
			t.Fatal(err)
		}

		if plain := write(t, open(t, t.TempDir()), meta(1), stream); plain.Digest != incremental.Digest {
			t.Errorf("a stream of %d bytes has two different files", size)
		}
	}
}

// Creating the file takes an fsync, which would lengthen the pause of a group that writes a small snapshot.
func TestSmallSnapshotCreatesItsFileInCommit(t *testing.T) {
	dir := t.TempDir()
	w, err := open(t, dir).Create(meta(1))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := w.Write(make([]byte, 4<<20-1)); err != nil {
		t.Fatal(err)
	}

	if names := files(t, dir); len(names) != 0 {
		t.Errorf("Write has created %v", names)
	}
	if err := w.Abort(); err != nil {
		t.Error(err)
	}
}
