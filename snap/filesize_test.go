package snap_test

import (
	"testing"

	"github.com/connectraft/connect/snap"
)

func TestFileSize(t *testing.T) {
	s := open(t, t.TempDir())
	for i, stream := range []int{0, 100 << 10, 1 << 20, 5 << 20, 21 << 20} {
		got, bound := write(t, s, meta(uint64(i+1)), make([]byte, stream)).Size, snap.FileSize(int64(stream))
		if got > bound || bound > got+2<<20 {
			t.Errorf("a stream of %d bytes gives a file of %d, and FileSize is %d", stream, got, bound)
		}
	}
}
