package bolt

import (
	"bytes"
	"encoding/binary"
	"testing"

	"github.com/connectraft/connect/internal/test/fulltest"
)

// TestRestoreOfSmallItemsCommitsOften restores snapshots of about 1 MiB whose items need much more memory in a transaction.
func TestRestoreOfSmallItemsCommitsOften(t *testing.T) {
	fulltest.Only(t)
	for _, test := range []struct {
		name            string
		count, maxPerTx int // the total number of items, and the maximum per transaction
		item            byte
		after           []byte // the bytes after the name
	}{
		{"keys", 210_000, 100_000, itemPair, []byte{0}},
		{"buckets", 50_000, 20_000, itemBucket, []byte{0, itemClose}},
	} {
		stream := []byte{streamFormat, itemBucket, 1, 'b', 0}
		for i := range test.count {
			stream = append(binary.BigEndian.AppendUint32(append(stream, test.item, 4), uint32(i)), test.after...)
		}
		stream = append(stream, itemClose, itemEnd)
		m := new(machine)
		if _, err := m.Open(t.TempDir()); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = m.Close() })
		first := m.tx.ID()
		if err := m.Restore(bytes.NewReader(stream)); err != nil {
			t.Fatal(err)
		}
		if commits := m.tx.ID() - first; commits < test.count/test.maxPerTx {
			t.Errorf("%d %s took %d commits, want at least one per %d", test.count, test.name, commits, test.maxPerTx)
		}
		var snapshot bytes.Buffer
		if err := m.Snapshot(&snapshot); err != nil || !bytes.Equal(snapshot.Bytes(), stream) {
			t.Errorf("%s: snapshot differs from the restored stream (error: %v)", test.name, err)
		}
	}
}
