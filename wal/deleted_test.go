package wal_test

import (
	"path/filepath"
	"slices"
	"testing"

	"github.com/connectraft/connect/internal/system/crashfs"
	"github.com/connectraft/connect/internal/system/private"
)

// Deleted must report an idle group whose second entry was in a deleted segment, although its first entry was moved to the log's end.
func TestDeletedSegmentAfterAMove(t *testing.T) {
	o := testOptions(crashfs.NewMem())
	l := open(t, o)
	busy := uint64(0)
	for idle := uint64(1); idle <= 2; idle++ {
		appendEach(t, l, 9, idle, idle, 1, 40)
		for l.Stats().Rotations < idle {
			busy++
			appendEach(t, l, 1, busy, busy, 1, 1000)
		}
	}
	// The second segment keeps the entries of group 1, so only the first is freed.
	for index := uint64(1); l.Stats().Segments == 3; index++ {
		if err := l.Compact(1, index); err != nil {
			t.Fatal(err)
		}
	}
	name, _ := find(t, o, payload(9, 2, 1, 40))
	if err := o.FS.Remove(filepath.Join(o.Dir, name)); err != nil {
		t.Fatal(err)
	}
	if d, err := private.Of(l).Deleted(); err != nil || d.Active || !slices.Contains(d.Groups, 9) {
		t.Errorf("Deleted = %+v, %v; want group 9 in an older segment", d, err)
	}
}
