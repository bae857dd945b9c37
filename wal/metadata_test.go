package wal_test

import (
	"bytes"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/system/crashfs"
	"github.com/connectraft/connect/internal/system/vfs"
	"github.com/connectraft/connect/wal"
)

func TestMetadataSurvivesRotationAndRestart(t *testing.T) {
	for _, size := range []int{1, 4, 5, 5000} {
		o, want := testOptions(crashfs.NewMem()), bytes.Repeat([]byte{'m'}, size)
		o.Metadata = want
		l := open(t, o)
		appendUntilRotation(t, l, 1, 1, 500)
		o.Metadata = []byte("ignored for an existing log")
		if got, ok := reopen(t, l, o).Metadata(); !ok || !bytes.Equal(got, want) {
			t.Errorf("size %d: Metadata = %q, %t", size, got, ok)
		}
		if got, ok, err := wal.ReadMetadata(wal.InspectOptions{FS: o.FS, Dir: o.Dir}); !ok || !bytes.Equal(got, want) {
			t.Errorf("size %d: ReadMetadata = %q, %t, %v", size, got, ok, err)
		}
	}
}

// A power failure during SetMetadata leaves the old or the new value. A power failure after it returns leaves the new value.
func TestSetMetadataIsAtomicAndDurable(t *testing.T) {
	fs := crashfs.NewMem()
	o := testOptions(fs)
	o.Metadata = []byte("old")
	l, next := open(t, o), strings.Repeat("new", 300) // spans sectors, so it can be torn
	checks := 0
	expect := func(allowed ...string) {
		checks++
		for seed := range uint64(20) {
			if got, ok := open(t, testOptions(fs.Crash(seed))).Metadata(); !ok || !slices.Contains(allowed, string(got)) {
				t.Errorf("check %d, seed %d: the metadata is %q, %t", checks, seed, got, ok)
			}
		}
	}
	remove := fs.Inject(crashfs.Fault{Ops: crashfs.OpSync | crashfs.OpSyncData, Times: -1, Do: crashfs.Effect{Hook: func(crashfs.Op) { expect("old", next) }}})
	if err := l.SetMetadata([]byte(next)); err != nil || checks == 0 {
		t.Fatalf("SetMetadata = %v after %d fsyncs, want nil after at least one", err, checks)
	}
	remove()
	expect(next)
}

func TestGoldenSuperblockWithMetadata(t *testing.T) {
	const dir, want = "testdata/golden/v2", `{"uuid":"golden"}`
	o := testOptions(vfs.OS{})
	o.SegmentBytes, o.ReserveBytes = 4<<10, -1
	if *updateGolden {
		o.Dir, o.Metadata = dir, []byte(want)
		closeLog(t, open(t, o))
	}
	o.Dir, o.Metadata = t.TempDir(), nil
	if err := os.CopyFS(o.Dir, os.DirFS(dir)); err != nil {
		t.Fatal(err)
	}
	if got, _ := open(t, o).Metadata(); string(got) != want {
		t.Errorf("the metadata is %q, want %q", got, want)
	}
}
