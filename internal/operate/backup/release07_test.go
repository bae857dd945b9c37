package backup_test

import (
	"bytes"
	"os"
	"slices"
	"testing"

	"github.com/connectraft/connect/internal/operate/backup"
)

// Commit 869de4af wrote the golden file, which continues file 4. Never regenerate it.
func TestRelease07LogNamesItsPredecessor(t *testing.T) {
	golden, err := os.ReadFile("testdata/release-0.7/0000000006.log")
	if err != nil {
		t.Fatal(err)
	}
	s, err := backup.Verify(bytes.NewReader(golden), nil)
	if err != nil {
		t.Fatal(err)
	}

	group := backup.Group{ID: 1, After: backup.Position{Index: 7, Term: 2}, Position: backup.Position{Index: 8, Term: 2}}
	if want := []backup.Content{{Group: group, Bytes: 5}}; !slices.Equal(s.Groups, want) {
		t.Errorf("got the groups %+v, want %+v", s.Groups, want)
	}

	full, previous, last := backup.File{Number: 3, IsFull: true}, backup.File{Number: 4}, backup.File{Number: 6}
	if s.LacksPrevious([]backup.File{full, previous, last}, full.Number) {
		t.Error("a complete directory is reported to lack a log")
	}
	if !s.LacksPrevious([]backup.File{full, last}, full.Number) {
		t.Error("a missing log was not detected")
	}
}
