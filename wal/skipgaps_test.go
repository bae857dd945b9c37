package wal_test

import (
	"errors"
	"testing"

	"github.com/connectraft/connect/internal/system/crashfs"
	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/wal"
)

func TestSkipGaps(t *testing.T) {
	for name, c := range map[string]struct {
		to      wal.Mark
		isValid bool
	}{
		"after the gap":         {wal.Mark{Index: 6, Term: 3}, true},
		"last entry of the gap": {wal.Mark{Index: 4, Term: 3}, true},
		"last entry of the log": {wal.Mark{Index: 8, Term: 3}, true},
		"another term":          {to: wal.Mark{Index: 6, Term: 2}},
		"before the gap":        {to: wal.Mark{Index: 2, Term: 3}},
		"unknown term":          {to: wal.Mark{Index: 3, Term: 3}},
		"beyond the log":        {to: wal.Mark{Index: 9, Term: 3}},
	} {
		t.Run(name, func(t *testing.T) {
			o := testOptions(crashfs.NewMem())
			o.Repair = true
			l := open(t, o)
			appendEach(t, l, 1, 1, 2, 3, 40)
			mustAppend(t, l, wal.Update{Group: 1, Entries: entries(1, 3, 4, 3, 40)})
			appendEach(t, l, 1, 5, 8, 3, 40)
			closeLog(t, l)
			flip(t, o, payload(1, 3, 3, 40))
			closeLog(t, open(t, o)) // makes the fence durable

			want := entries(1, 1, 2, 3, 40)
			if c.isValid {
				want = entries(1, c.to.Index+1, 8, 3, 40)
			}
			check := func(g *wal.Group) {
				t.Helper()
				expectEntries(t, g, want)
				if g.Corruption() == nil {
					t.Error("the group is no longer fenced")
				}
			}

			err := wal.ViewStopped(wal.InspectOptions{FS: o.FS, Dir: o.Dir}, nil, func(_ wal.Identity, groups map[uint64]*wal.Group) error {
				if got := private.Of(groups[1]).SkipGaps(c.to); got != c.isValid {
					t.Errorf("SkipGaps in a view = %t", got)
				}
				check(groups[1])
				return nil
			})
			if err != nil {
				t.Fatal(err)
			}

			l = open(t, o)
			if got := private.Of(l.Group(1)).SkipGaps(c.to); got != c.isValid {
				t.Errorf("SkipGaps = %t", got)
			}
			next := entries(1, l.Group(1).LastIndex()+1, l.Group(1).LastIndex()+1, 4, 40)
			mustAppend(t, l, wal.Update{Group: 1, Entries: next})
			want = append(want, next...)
			check(l.Group(1))
			l = reopen(t, l, o)
			check(l.Group(1))
			closeLog(t, l)
		})
	}
}

// After a crash, an unreadable block at the end of the log may hold an acknowledged append. A node must not start, but a repair
// must be possible.
func TestUnreadableEndCountsAsALostTailInARepair(t *testing.T) {
	disk := crashfs.NewMem()
	o := testOptions(disk)
	l := open(t, o)
	appendEach(t, l, 1, 1, 7, 3, 40) // with the segment header, these fill the first block
	crash(disk, l)
	o.FS = unreadableFS{disk, map[string]int64{segmentNames(t, o)[0]: 4 << 10}}

	for _, isNodeWithPeers := range []bool{false, true} {
		o.Repair, o.FailOnReadError = isNodeWithPeers, isNodeWithPeers
		if _, err := wal.Open(o); !errors.Is(err, crashfs.ErrIO) {
			t.Fatalf("Open with Repair = %t: %v, want the read error", o.Repair, err)
		}
	}
	o.FailOnReadError = false
	if _, err := wal.Inspect(wal.InspectOptions{FS: o.FS, Dir: o.Dir}); !errors.Is(err, crashfs.ErrIO) {
		t.Errorf("Inspect = %v, want the read error, for which connect wal verify exits with 2", err)
	}
	if _, err := wal.Open(o); !errors.Is(err, crashfs.ErrIO) {
		t.Fatalf("Open with Repair alone = %v, want the read error", err)
	}

	report, err := wal.Inspect(wal.InspectOptions{FS: o.FS, Dir: o.Dir, FenceUnreadableEnd: true})
	if err != nil || report.Intact() {
		t.Fatalf("Inspect = %+v, %v, want corruption", report, err)
	}
	o.FenceUnreadableEnd = true
	l = open(t, o)
	if d := l.Group(1).Corruption(); d == nil || !d.OpenEnd {
		t.Errorf("corruption = %v, want a lost tail", d)
	}
	if err := l.Unfence(1); err != nil {
		t.Fatal(err)
	}

	o.FailOnReadError, o.FenceUnreadableEnd = true, false
	l = reopen(t, l, o)
	expectEntries(t, l.Group(1), entries(1, 1, 7, 3, 40))
	closeLog(t, l)
}
