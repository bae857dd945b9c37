package wal_test

import (
	"path/filepath"
	"testing"

	"github.com/connectraft/connect/internal/system/crashfs"
)

// A partial write to an uncached block makes the file system read that block. The log's first write to a block must therefore
// cover all of it.
func TestWritesCoverNewBlocks(t *testing.T) {
	const block = 4 << 10
	fs := crashfs.NewMem()
	o := testOptions(fs)
	o.SegmentBytes = 16 * block
	recording := fs.Record()
	l := open(t, o)
	for i, size := range []int{10, 300, 5000, 100, 2 * block, 700, 3900, 12_000, 10, 10, 9000, 30_000, 10} {
		appendEach(t, l, 1, uint64(i)+1, uint64(i)+1, 1, size)
	}
	written := map[string]map[int64]bool{} // blocks, by file
	checked := 0
	for i := range recording.Len() {
		op := recording.Op(i)
		if op.Kind != crashfs.OpWrite || filepath.Ext(op.Name) != ".wal" {
			continue
		}
		blocks := written[op.Name]
		if blocks == nil {
			blocks = map[int64]bool{}
			written[op.Name] = blocks
		}
		from, to := op.Offset, op.Offset+int64(len(op.Data))
		for at := from &^ (block - 1); at < to; at += block {
			if (from > at || to < at+block) && !blocks[at] {
				t.Errorf("write [%d, %d) of %s covers only a part of the new block at %d", from, to, op.Name, at)
			}
			blocks[at] = true
			checked++
		}
	}
	if checked < 20 || len(written) < 2 {
		t.Fatalf("%d blocks of %d segments were written, want more", checked, len(written))
	}
}
