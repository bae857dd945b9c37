package vfs

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
)

// Without a preallocation system call, space is reserved by writing. The file must keep its contents, and be padded with zeros
// to the requested size.
func TestPreallocateByWriting(t *testing.T) {
	for _, initialSize := range []int{0, 1, 2048, 4095, 4096, 4097, 70_000} {
		for _, size := range []int{1, 4096, 5000, 8192, 140_000} {
			name := filepath.Join(t.TempDir(), "file")
			want := bytes.Repeat([]byte("x"), initialSize)
			if err := os.WriteFile(name, want, 0o600); err != nil {
				t.Fatal(err)
			}
			f, err := os.OpenFile(name, os.O_RDWR, 0)
			if err != nil {
				t.Fatal(err)
			}
			defer f.Close()
			if err := preallocateByWriting(f, int64(size)); err != nil {
				t.Fatal(err)
			}
			want = append(want, make([]byte, max(size-initialSize, 0))...)
			if got, err := os.ReadFile(name); err != nil || !bytes.Equal(got, want) {
				t.Errorf("preallocating %d bytes in a file of %d: wrong contents (%d bytes), error %v", size, initialSize, len(got), err)
			}
		}
	}
}
