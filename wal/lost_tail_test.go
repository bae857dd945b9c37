package wal_test

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/system/crashfs"
	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/internal/system/vfs"
	"github.com/connectraft/connect/wal"
)

// With KeepIfEndLost, every Open reports the same loss without modifying the files. The log is intact again once its files are restored.
func TestKeepIfEndLostLeavesFilesUnchanged(t *testing.T) {
	o := wal.Options{FS: vfs.OS{}, Dir: t.TempDir(), Identity: wal.Identity{ClusterID: "c", NodeID: 1}, SegmentBytes: 4 << 10,
		Repair: true, KeepIfEndLost: true}
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	files := func() map[string]string {
		entries, err := os.ReadDir(o.Dir)
		check(err)
		all := map[string]string{}
		for _, e := range entries {
			content, err := os.ReadFile(filepath.Join(o.Dir, e.Name()))
			check(err)
			all[e.Name()] = string(content)
		}
		return all
	}
	vote := []wal.Update{{Group: 1, State: &wal.State{Term: 7, Vote: 2}}}
	log, err := wal.Open(o)
	check(err)
	check(errors.Join(log.Append(vote, true), log.Close()))
	segment := filepath.Join(o.Dir, "0000000000000001.wal")
	check(errors.Join(os.Rename(segment, segment+".1"), os.WriteFile(segment, nil, 0o600)))
	if text := private.Static[wal.Log]().DescribeStrayFiles(o.FS, o.Dir); !strings.Contains(text, `("0000000000000001.wal.1")`) {
		t.Errorf("DescribeStrayFiles = %q, want the renamed segment", text)
	}

	before := files()
	for range 2 {
		log, err = wal.Open(o)
		check(err)
		if err := log.Append(vote, true); log.Group(1).Corruption() == nil || !errors.Is(err, wal.ErrInvalid) {
			t.Errorf("Corruption() = %v, Append = %v; want corruption and ErrInvalid", log.Group(1).Corruption(), err)
		}
		if check(log.Close()); !maps.Equal(files(), before) {
			t.Fatal("the files have changed")
		}
	}

	check(os.Rename(segment+".1", segment))
	log, err = wal.Open(o)
	check(err)
	if g := log.Group(1); g.Corruption() != nil || g.State() != *vote[0].State ||
		private.Static[wal.Log]().DescribeStrayFiles(o.FS, o.Dir) != "" {
		t.Errorf("after restoring the segment: State() = %+v, Corruption() = %v; want the vote and nil", g.State(), g.Corruption())
	}
	check(log.Close())
}

// A detected loss of the last frame is still reported after a power failure, although the only evidence was an unsynced superblock.
func TestDetectedTailLossSurvivesPowerFailure(t *testing.T) {
	fs := crashfs.NewMem()
	o := testOptions(fs)
	o.Repair, o.KeepIfEndLost = true, true
	l := open(t, o)
	appendEach(t, l, 1, 1, 5, 1, 20)
	crash(fs, l)
	file, at := findFrame(t, o, payload(1, 5, 1, 20))
	writeFile(t, o, file, make([]byte, 512), at)
	if l = open(t, o); l.Group(1).Corruption() == nil {
		t.Fatal("the loss was not detected")
	}
	for image := range fs.CrashImages(crashfs.ImagePolicy{}) {
		if o.FS = image.FS; open(t, o).Group(1).Corruption() == nil {
			t.Fatalf("%v: the log is reported as intact", image)
		}
	}
}
