package backup_test

import (
	"testing"

	"github.com/connectraft/connect/internal/operate/backup"
)

// Commit 8c8170e7 wrote the golden file. Never regenerate it.
func TestRelease06CheckedCountsLogs(t *testing.T) {
	h, err := backup.ReadChecked(backup.Local{}, "testdata/release-0.6")
	if err != nil || h == nil {
		t.Fatalf("got no header, error %v", err)
	}
	if h.Cluster != "golden" || h.Taken.Unix() != 1e9 || h.Base != 3 || h.Logs != 2 || h.Follows != 6 {
		t.Errorf("got %+v, want full backup 3, and two logs up to number 6", h)
	}
	full, first, last := backup.File{Number: 3, IsFull: true}, backup.File{Number: 4}, backup.File{Number: 6}
	if h.LacksLogs([]backup.File{full, first, last}) {
		t.Error("a complete directory is reported to lack a log")
	}
	if !h.LacksLogs([]backup.File{full, last}) {
		t.Error("a missing log was not detected")
	}
}
