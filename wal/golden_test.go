package wal_test

import (
	"bytes"
	"flag"
	"os"
	"path/filepath"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/connectraft/connect/internal/system/crashfs"
	"github.com/connectraft/connect/wal"
)

var updateGolden = flag.Bool("update", false, "write the golden files of the present format version")

// Golden files of format version 1: those of the first release, whose superblocks lack the next segment, and
// those of the present one.
const (
	firstGoldenDir = "testdata/golden/v1"
	goldenDir      = "testdata/golden/v1-next"
)

// goldenLog writes the log of the golden files: every kind of frame, a rotation, a kill and a clean
// close.
func goldenLog(t *testing.T) wal.Options {
	t.Helper()
	fs := crashfs.NewMem()
	o := testOptions(fs)
	o.SegmentBytes, o.ReserveBytes = 4<<10, -1
	o.Now = func() time.Time { return time.Unix(0, 0) }
	l := open(t, o)
	conf := &raftpb.ConfState{Voters: []uint64{1, 2, 3}, Learners: []uint64{4}}
	mustAppend(t, l, wal.Update{Group: 1, State: &wal.State{Term: 1, Vote: 2},
		Mark: &wal.Mark{ConfState: conf}, Entries: entries(1, 1, 3, 1, 40)})
	mustAppend(t, l, wal.Update{Group: 2, State: &wal.State{Term: 5, Vote: 1, Commit: 70},
		Mark: &wal.Mark{Index: 70, Term: 4, ConfState: conf}})
	mustAppend(t, l, wal.Update{Group: 1, Entries: entries(1, 3, 4, 2, 40)})
	mustAppend(t, l, wal.Update{Group: 3, Entries: entries(3, 1, 2, 1, 300)})
	if err := l.RemoveGroup(3); err != nil {
		t.Fatal(err)
	}
	crash(fs, l)
	l = open(t, o)
	mustAppend(t, l, wal.Update{Group: 1, State: &wal.State{Term: 3, Vote: 3, Commit: 4},
		Entries: entries(1, 5, 12, 3, 300)})
	if err := l.Compact(1, 2); err != nil {
		t.Fatal(err)
	}
	appendEach(t, l, 2, 71, 74, 5, 500)
	closeLog(t, l)
	return o
}

func expectGolden(t *testing.T, o wal.Options) {
	t.Helper()
	l := open(t, o)
	conf := &raftpb.ConfState{Voters: []uint64{1, 2, 3}, Learners: []uint64{4}}
	want := append(entries(1, 3, 4, 2, 40), entries(1, 5, 12, 3, 300)...)
	expectEntries(t, l.Group(1), want)
	expectEntries(t, l.Group(2), entries(2, 71, 74, 5, 500))
	if s := l.Group(1).State(); s != (wal.State{Term: 3, Vote: 3, Commit: 4}) {
		t.Errorf("state of group 1 is %+v", s)
	}
	if m := l.Group(1).Mark(); m.Index != 2 || m.Term != 1 || !proto.Equal(m.ConfState, conf) {
		t.Errorf("mark of group 1 is %+v", m)
	}
	if s := l.Group(2).State(); s != (wal.State{Term: 5, Vote: 1, Commit: 73}) {
		t.Errorf("state of group 2 is %+v", s)
	}
	for group := uint64(1); group <= 2; group++ {
		if d := l.Group(group).Corruption(); d != nil {
			t.Errorf("group %d is fenced: %v", group, d)
		}
	}
	if ids := l.Groups(); len(ids) != 2 {
		t.Errorf("groups are %v", ids)
	}
	if l.Identity() != o.Identity {
		t.Errorf("identity is %+v", l.Identity())
	}
	closeLog(t, l)
}

// TestGoldenFiles opens the log that each release has left, the first one's too, and checks that the present
// one still writes the same bytes as the newest of them.
func TestGoldenFiles(t *testing.T) {
	o := goldenLog(t)
	names, err := o.FS.List(o.Dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		if name == "lock" {
			continue
		}
		file, got := filepath.Join(goldenDir, name), readFile(t, o, name)
		if *updateGolden {
			if err := os.MkdirAll(goldenDir, 0o755); err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(file, got, 0o644); err != nil {
				t.Fatal(err)
			}
		}
		want, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		if !bytes.Equal(got, want) {
			t.Errorf("%s is written otherwise than in %s", name, goldenDir)
		}
	}
	expectGolden(t, o)
	for _, dir := range []string{firstGoldenDir, goldenDir} {
		t.Run(filepath.Base(dir), func(t *testing.T) { expectGolden(t, copyGolden(t, dir)) })
	}
}

// copyGolden returns the log of a directory of golden files. A node with peers opens it, which is stricter.
func copyGolden(t *testing.T, dir string) wal.Options {
	t.Helper()
	o := testOptions(crashfs.NewMem())
	o.SegmentBytes, o.ReserveBytes, o.Repair = 4<<10, -1, true
	if err := o.FS.MkdirAll(o.Dir); err != nil {
		t.Fatal(err)
	}
	files, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range files {
		b, err := os.ReadFile(filepath.Join(dir, file.Name()))
		if err != nil {
			t.Fatal(err)
		}
		f, err := o.FS.OpenFile(filepath.Join(o.Dir, file.Name()), os.O_RDWR|os.O_CREATE)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := f.WriteAt(b, 0); err != nil {
			t.Fatal(err)
		}
		if err := f.Close(); err != nil {
			t.Fatal(err)
		}
	}
	return o
}
