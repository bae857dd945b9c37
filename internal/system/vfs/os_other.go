//go:build unix && !linux && !darwin

package vfs

import "os"

func preallocate(f *os.File, size int64) error { return preallocateByWriting(f, size) }
