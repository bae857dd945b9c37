package wal_test

import (
	"path/filepath"
	"slices"
	"testing"

	"github.com/connectraft/connect/internal/system/crashfs"
	"github.com/connectraft/connect/internal/system/vfs"
	"github.com/connectraft/connect/wal"
)

// unreadableFS fails reads beyond a given offset in some files.
type unreadableFS struct {
	vfs.FS
	from map[string]int64 // the first unreadable offset, by file name
}

func (u unreadableFS) OpenFile(name string, flag int) (vfs.File, error) {
	f, err := u.FS.OpenFile(name, flag)
	from, isFaulty := u.from[filepath.Base(name)]
	if err != nil || !isFaulty {
		return f, err
	}
	return unreadableFile{f, from}, nil
}

type unreadableFile struct {
	vfs.File
	from int64
}

func (u unreadableFile) ReadAt(p []byte, off int64) (int, error) {
	if off+int64(len(p)) > u.from {
		return 0, crashfs.ErrIO
	}
	return u.File.ReadAt(p, off)
}

// logWithVotes creates a log in which many groups have voted. It has one active segment, whose checkpoints span several blocks.
func logWithVotes(t *testing.T) (o wal.Options, segment string) {
	t.Helper()
	fs := crashfs.NewMem()
	o = testOptions(fs)
	o.SegmentBytes, o.Repair = 64<<10, true
	l := open(t, o)
	for group := uint64(1); group <= 60; group++ {
		mustAppend(t, l, wal.Update{Group: group, State: &wal.State{Term: 5, Vote: 2}})
	}
	crash(fs, l)
	crash(fs, open(t, o))
	return o, segmentNames(t, o)[0]
}

// Without a superblock, only the checkpoints at the start of a segment list the groups. If those are lost too, Open must fail,
// because it could not fence the missing groups.
func TestOpenFailsIfGroupsMayBeLost(t *testing.T) {
	superblocks := []string{"superblock.a", "superblock.b"}
	for name, corrupt := range map[string]func(o *wal.Options, segment string){
		"only the segment header is readable": func(o *wal.Options, segment string) {
			o.FS = unreadableFS{o.FS, map[string]int64{superblocks[0]: 0, superblocks[1]: 0, segment: 4 << 10}}
		},
		"a checkpoint is corrupt": func(o *wal.Options, segment string) {
			for _, name := range superblocks {
				writeFile(t, *o, name, make([]byte, 512), 0)
			}
			spoilHeader(t, *o, segment, 512)
		},
	} {
		t.Run(name, func(t *testing.T) {
			o, segment := logWithVotes(t)
			before := segmentNames(t, o)
			corrupt(&o, segment)
			report, err := wal.Inspect(wal.InspectOptions{FS: o.FS, Dir: o.Dir})
			if err != nil {
				t.Fatal(err)
			}
			if report.Intact() {
				t.Error("Inspect reported the log as intact")
			}
			l, err := wal.Open(o)
			if err == nil {
				t.Errorf("Open succeeded with %d of 60 groups, want an error", len(l.Groups()))
				closeLog(t, l)
			} else {
				expectDamage(t, err)
			}
			if after := segmentNames(t, o); !slices.Equal(before, after) {
				t.Errorf("segments changed from %v to %v, want no change", before, after)
			}
		})
	}
}
