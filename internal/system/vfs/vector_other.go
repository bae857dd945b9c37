//go:build !darwin && !linux

package vfs

import "os"

// writeVector writes the parts one by one. That is as safe as a single write, of which a crash before the sync
// may also leave any subset of sectors.
func writeVector(f *os.File, parts [][]byte, off int64) (n int, _ error) {
	for _, part := range parts {
		wrote, err := f.WriteAt(part, off+int64(n))
		n += wrote
		if err != nil {
			return n, err
		}
	}
	return n, nil
}
