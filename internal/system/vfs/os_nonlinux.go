//go:build !linux

package vfs

import "os"

// startWriting does nothing: no other system has a call that neither waits nor flushes the disk.
func startWriting(*os.File) {}

// WriteBack does nothing, for the same reason.
func WriteBack(*os.File) error { return nil }

// isFreeable reports false: only Linux can tell whether another process has a file open.
func isFreeable(*os.File) (size int64, ok bool) { return 0, false }

// syncData is F_FULLFSYNC on macOS, where nothing weaker reaches the medium, and FlushFileBuffers on Windows, which has no variant
// without metadata.
func syncData(f *os.File) error { return f.Sync() }

// overwriteInPlace is needed only on Linux.
func overwriteInPlace(*os.File) {}
