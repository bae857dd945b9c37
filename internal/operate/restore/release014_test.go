package restore_test

import (
	"testing"

	"github.com/connectraft/connect/internal/operate/offline"
	"github.com/connectraft/connect/internal/operate/restore"
	"github.com/connectraft/connect/internal/system/datadir"
)

// The golden files are the superblocks and a backup of a restored cluster. Never regenerate them.
func TestRelease014RecordsTheRoot(t *testing.T) {
	t.Parallel()
	const golden, root = "testdata/release-0.14", "c5f00359-e8fb-8d4b-a087-33efead43bae"
	m := member(t.TempDir())
	if err := restore.Write(t.Context(), m, []string{golden + "/restored.backup"}); err != nil {
		t.Fatal(err)
	}

	for _, dir := range []string{golden, m.Dir} {
		record, _, err := offline.ReadRecord(datadir.WALPath(dir), m.Generation)
		if err != nil || record.Root != root || record.UUID != "" {
			t.Errorf("%s: got %+v, %v, want only the root %s", dir, record, err, root)
		}
	}
}
