package wal_test

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/system/crashfs"
	"github.com/connectraft/connect/wal"
)

// endLog leaves a log of two groups as a kill does. Its newest segment has a handful of entries that only the
// superblock could confirm, and that is from before that segment.
func endLog(t *testing.T) (fs *crashfs.Mem, o wal.Options, newest string) {
	t.Helper()
	fs = crashfs.NewMem()
	o = testOptions(fs)
	o.Repair = true
	l := open(t, o)
	appendEach(t, l, 2, 1, 3, 1, 100)
	last := appendUntilRotation(t, l, 1, 1, 900)
	superblocks := [2][]byte{readFile(t, o, "superblock.a"), readFile(t, o, "superblock.b")}
	rotations := l.Stats().Rotations
	for l.Stats().Rotations == rotations {
		last++
		superblocks = [2][]byte{readFile(t, o, "superblock.a"), readFile(t, o, "superblock.b")}
		appendEach(t, l, 1, last, last, 1, 900)
	}
	appendEach(t, l, 1, last+1, last+3, 1, 100)
	newest, _ = find(t, o, payload(1, last+3, 1, 100))
	crash(fs, l)
	for i, name := range []string{"superblock.a", "superblock.b"} {
		writeFile(t, o, name, superblocks[i], 0)
	}
	return fs, o, newest
}

// What a crash never does to the files of a log may have cost it its end: every group starts fenced, also
// after another restart.
func TestLogThatMayHaveLostItsEndIsFenced(t *testing.T) {
	remove := func(t *testing.T, o wal.Options, name string) {
		t.Helper()
		if err := o.FS.Remove(filepath.Join(o.Dir, name)); err != nil {
			t.Fatal(err)
		}
	}
	next := func(t *testing.T, o wal.Options, newest string) string {
		t.Helper()
		names := segmentNames(t, o)
		i := slices.Index(names, newest) + 1
		if i == len(names) {
			t.Fatalf("no segment is ready behind %s", newest)
		}
		return names[i]
	}
	for _, c := range []struct {
		name  string
		spoil func(t *testing.T, o wal.Options, newest string)
	}{
		{"newest segment cut short", func(t *testing.T, o wal.Options, newest string) {
			truncate(t, o, newest, 1024)
		}},
		{"newest segment cut short behind its last frame", func(t *testing.T, o wal.Options, newest string) {
			truncate(t, o, newest, o.SegmentBytes-512)
		}},
		{"newest segment cut short, its head flipped", func(t *testing.T, o wal.Options, newest string) {
			truncate(t, o, newest, 1536)
			writeFile(t, o, newest, []byte{0xff}, 30)
		}},
		{"newest segment cut short a little, its head flipped", func(t *testing.T, o wal.Options, newest string) {
			truncate(t, o, newest, o.SegmentBytes-512)
			writeFile(t, o, newest, []byte{0xff}, 30)
		}},
		{"newest segment empty", func(t *testing.T, o wal.Options, newest string) {
			truncate(t, o, newest, 0)
		}},
		{"newest segment gone", func(t *testing.T, o wal.Options, newest string) {
			remove(t, o, newest)
		}},
		{"newest segment and all behind it gone", func(t *testing.T, o wal.Options, newest string) {
			remove(t, o, next(t, o, newest))
			remove(t, o, newest)
		}},
		{"a superblock gone", func(t *testing.T, o wal.Options, _ string) {
			remove(t, o, "superblock.a")
		}},
		{"the other superblock gone", func(t *testing.T, o wal.Options, _ string) {
			remove(t, o, "superblock.b")
		}},
		{"both superblocks and the newest segment gone", func(t *testing.T, o wal.Options, newest string) {
			remove(t, o, newest)
			remove(t, o, "superblock.a")
			remove(t, o, "superblock.b")
		}},
		{"both superblocks read zero", func(t *testing.T, o wal.Options, _ string) {
			writeFile(t, o, "superblock.a", make([]byte, 512), 0)
			writeFile(t, o, "superblock.b", make([]byte, 512), 0)
		}},
		{"newest segment that the disk does not read", func(t *testing.T, o wal.Options, newest string) {
			o.FS.(*crashfs.Mem).Inject(crashfs.Fault{Ops: crashfs.OpRead, Glob: newest, Times: -1,
				Do: crashfs.Effect{Err: crashfs.ErrIO}})
		}},
		{"a superblock that the disk does not read", func(t *testing.T, o wal.Options, _ string) {
			o.FS.(*crashfs.Mem).Inject(crashfs.Fault{Ops: crashfs.OpRead, Glob: "superblock.a", Times: -1,
				Do: crashfs.Effect{Err: crashfs.ErrIO}})
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			fs, o, newest := endLog(t)
			c.spoil(t, o, newest)
			report, err := wal.Inspect(wal.InspectOptions{FS: fs, Dir: o.Dir})
			if err != nil {
				t.Fatal(err)
			}
			if len(report.Damage)+len(report.BadPlaces) == 0 {
				t.Error("an inspection finds nothing")
			}
			for range 3 {
				l := open(t, o)
				for group := uint64(1); group <= 2; group++ {
					if l.Group(group).Corruption() == nil {
						t.Errorf("group %d may have lost entries behind %d, and is not fenced", group,
							l.Group(group).LastIndex())
					}
				}
				crash(fs, l)
			}
		})
	}
}

// After a clean close the end of the log is known, whatever became of the room after it. It stays known when the log
// goes on and crashes.
func TestCleanEndStaysKnown(t *testing.T) {
	for name, spoil := range map[string]func(t *testing.T, o wal.Options, newest, next string){
		"newest segment cut short": func(t *testing.T, o wal.Options, newest, _ string) {
			truncate(t, o, newest, o.SegmentBytes-512)
		},
		"next segment cut short": func(t *testing.T, o wal.Options, _, next string) {
			truncate(t, o, next, 512)
		},
		"next segment gone": func(t *testing.T, o wal.Options, _, next string) {
			if err := o.FS.Remove(filepath.Join(o.Dir, next)); err != nil {
				t.Fatal(err)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			fs := crashfs.NewMem()
			o := testOptions(fs)
			o.Repair = true
			l := open(t, o)
			appendEach(t, l, 1, 1, 3, 1, 100)
			newest, _ := find(t, o, payload(1, 3, 1, 100))
			closeLog(t, l)
			names := segmentNames(t, o)
			spoil(t, o, newest, names[slices.Index(names, newest)+1])
			for last := uint64(3); last < 6; last++ {
				l = open(t, o)
				if damage := l.Group(1).Corruption(); damage != nil || l.Group(1).LastIndex() != last {
					t.Fatalf("the log ends at %d with damage %v, want %d and none", l.Group(1).LastIndex(), damage,
						last)
				}
				appendEach(t, l, 1, last+1, last+1, 1, 100)
				crash(fs, l)
			}
		})
	}
}

// What is inspected is judged as by a node without peers.
func TestInspectionAndLoneLogAgree(t *testing.T) {
	for _, name := range []string{"superblock.a", "superblock.b", "", "segment", "unread"} {
		_, o, newest := endLog(t)
		o.Repair = false
		switch name {
		case "":
		case "segment":
			truncate(t, o, newest, 1024)
		case "unread":
			o.FS = unreadableFS{o.FS, map[string]int64{newest: 0}}
		default:
			if err := o.FS.Remove(filepath.Join(o.Dir, name)); err != nil {
				t.Fatal(err)
			}
		}
		report, err := wal.Inspect(wal.InspectOptions{FS: o.FS, Dir: o.Dir})
		if err != nil {
			t.Fatal(err)
		}
		l, err := wal.Open(o)
		if report.Intact() != (err == nil) {
			t.Errorf("without %q: open gives %v, and the inspection %v", name, err, report.Damage)
		}
		if err == nil {
			closeLog(t, l)
		}
	}
}

// Damage to one superblock loses nothing: both say the same.
func TestEitherSuperblockTellsOfTheEnd(t *testing.T) {
	for _, spoiled := range []string{"superblock.a", "superblock.b"} {
		fs := crashfs.NewMem()
		o := testOptions(fs)
		l := open(t, o)
		last := appendUntilRotation(t, l, 1, 1, 900)
		newest, _ := find(t, o, payload(1, last, 1, 900))
		crash(fs, l)
		writeFile(t, o, spoiled, make([]byte, 512), 0)
		if err := o.FS.Remove(filepath.Join(o.Dir, newest)); err != nil {
			t.Fatal(err)
		}
		l, err := wal.Open(o)
		if err == nil {
			t.Errorf("without %s the log ends silently at %d, acknowledged was %d", spoiled,
				l.Group(1).LastIndex(), last)
			closeLog(t, l)
			continue
		}
		expectDamage(t, err)
	}
}

// A log without peers is refused when its newest file is cut short. It is not for a superblock alone: nobody
// could ever tell whether that has cost anything.
func TestLoneLogWithoutItsEnd(t *testing.T) {
	_, o, _ := endLog(t)
	o.Repair = false
	if err := o.FS.Remove(filepath.Join(o.Dir, "superblock.a")); err != nil {
		t.Fatal(err)
	}
	closeLog(t, open(t, o))

	for _, also := range []string{"", "superblock.a"} {
		_, o, newest := endLog(t)
		o.Repair = false
		truncate(t, o, newest, o.SegmentBytes-512)
		if also != "" {
			if err := o.FS.Remove(filepath.Join(o.Dir, also)); err != nil {
				t.Fatal(err)
			}
		}
		_, err := wal.Open(o)
		expectDamage(t, err)
	}
}

// The damage begins in the last frame that the superblock knows of, whose header is whole. What stood after it may
// have been of any group.
func TestDamageThatReachesTheEndFencesEveryGroup(t *testing.T) {
	fs := crashfs.NewMem()
	o := testOptions(fs)
	o.Repair = true
	l := open(t, o)
	appendEach(t, l, 2, 1, 3, 1, 100)
	last := appendUntilRotation(t, l, 1, 1, 900) // the superblock is written after this entry
	appendEach(t, l, 2, 4, 6, 1, 100)
	name, at := find(t, o, payload(1, last, 1, 900))
	crash(fs, l)
	writeFile(t, o, name, make([]byte, o.SegmentBytes-at), at)
	l = open(t, o)
	for group := uint64(1); group <= 2; group++ {
		if l.Group(group).Corruption() == nil {
			t.Errorf("group %d is not fenced, its log ends at %d", group, l.Group(group).LastIndex())
		}
	}
	crash(fs, l)
}

// The disk has lost the newest sectors that it had acknowledged. What is left looks like a log that ended earlier,
// so only what was written elsewhere can tell.
func TestNewestAppendsThatReadZeroFenceEveryGroup(t *testing.T) {
	const appends = 12
	for lost := uint64(1); lost < appends; lost++ {
		t.Run(fmt.Sprintf("last %d", lost), func(t *testing.T) {
			fs := crashfs.NewMem()
			o := testOptions(fs)
			o.SegmentBytes, o.Repair = 64<<10, true
			l := open(t, o)
			appendEach(t, l, 2, 1, 1, 1, 100)
			appendEach(t, l, 1, 1, appends, 1, 600)
			crash(fs, l)
			name, at := findFrame(t, o, payload(1, appends-lost+1, 1, 600))
			writeFile(t, o, name, make([]byte, o.SegmentBytes-at), at)
			for range 2 {
				l = open(t, o)
				for group := uint64(1); group <= 2; group++ {
					if l.Group(group).Corruption() == nil {
						t.Errorf("group %d is not fenced, the log ends at %d of %d", group, l.Group(1).LastIndex(), appends)
					}
				}
				crash(fs, l)
			}
		})
	}
}

// A process that is killed leaves a superblock that only the kernel has. If the next one wrote to the other file
// first, a power cut could tear both, and the log would seem to have lost its end.
func TestSuperblockOfKilledProcessIsSyncedFirst(t *testing.T) {
	fs := crashfs.NewMem()
	o := testOptions(fs)
	l := open(t, o)
	appendEach(t, l, 1, 1, 3, 1, 100)
	crash(fs, l)
	recording := fs.Record()
	l = open(t, o)
	crash(fs, l)
	synced := map[string]bool{}
	for i := range recording.Len() {
		op := recording.Op(i)
		name := filepath.Base(op.Name)
		if !strings.HasPrefix(name, "superblock.") {
			continue
		}
		if op.Kind == crashfs.OpWrite {
			if synced[name] || len(synced) != 1 {
				t.Errorf("%s is written first, synced before is %v", name, synced)
			}
			return
		}
		synced[name] = synced[name] || op.Kind == crashfs.OpSyncData
	}
	t.Error("the next process wrote no superblock")
}
