package vfs

import (
	"errors"
	"io"
	"os"
)

// writeBlockBytes is the smallest unit in which file systems allocate space.
const writeBlockBytes = 4096

// preallocateByWriting allocates the first size bytes of a file on hosts that have no system call for it.
//
// Past the end of the file it writes zeros. Before the end, a block of zeros may be a hole, so it is written
// again; any other block is already allocated.
func preallocateByWriting(f *os.File, size int64) error {
	var buf [16 * writeBlockBytes]byte
	var zeros [writeBlockBytes]byte
	for off := int64(0); off < size; {
		chunk := buf[:min(int64(len(buf)), size-off)]
		n, err := f.ReadAt(chunk, off)
		if err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		clear(chunk[n:])
		for len(chunk) > 0 {
			block := chunk[:min(writeBlockBytes, len(chunk))]
			had := min(max(n, 0), len(block)) // before the end of the file
			if string(block) == string(zeros[:len(block)]) {
				had = 0
			}
			if had < len(block) {
				if _, err := f.WriteAt(block[had:], off+int64(had)); err != nil {
					return err
				}
			}
			chunk, n = chunk[len(block):], n-len(block)
			off += int64(len(block))
		}
	}
	return nil
}
