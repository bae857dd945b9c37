// Package vfs is the small file system that the write-ahead log is written against.
//
// [OS] is the host's file system, and [Scratch] a minimal one in memory. Tests inject crashes and faults with
// internal/system/crashfs. Files have no cursor: every read and write names its offset.
package vfs

import "io"

// FS is a file system. All methods may be called concurrently. Names use the host's path separator.
//
// A name becomes durable when SyncDir on its directory returns, and the bytes of a file when Sync or SyncData
// on the file returns. Nothing else is guaranteed to survive a crash.
type FS interface {
	// OpenFile opens a regular file. flag is a union of os.O_RDONLY, os.O_RDWR, os.O_CREATE and
	// os.O_EXCL; no other flag is allowed. A missing file gives an error that matches fs.ErrNotExist.
	OpenFile(name string, flag int) (File, error)
	// Remove removes a file or an empty directory.
	Remove(name string) error
	// Rename moves a file over newName in one step: after a crash newName is the old or the new file.
	Rename(oldName, newName string) error
	// List returns the names (not paths) in a directory, sorted.
	List(dir string) ([]string, error)
	// MkdirAll makes a directory and its missing parents, and makes their names durable.
	MkdirAll(dir string) error
	// SyncDir makes the names in a directory durable.
	SyncDir(dir string) error
	// Lock takes an exclusive advisory lock on a file, creating the file if it is missing. It never waits: if
	// the lock is held, the error matches ErrLocked. Closing the result releases the lock; so does the end of
	// the process. A directory has at most one lock file: OS also locks the directory where it can.
	Lock(name string) (io.Closer, error)
}

// File is an open file. ReadAt, WriteAt and WriteVectorAt may run concurrently on disjoint ranges; at most one
// goroutine calls the other methods.
type File interface {
	io.ReaderAt
	io.WriterAt
	io.Closer
	// WriteVectorAt is WriteAt for the concatenation of parts, without copying them. A part may be empty. It
	// returns the total number of bytes written.
	WriteVectorAt(parts [][]byte, off int64) (n int, err error)
	// Truncate sets the size; a longer file reads zero after its old end.
	Truncate(size int64) error
	// Preallocate makes sure that the disk has room for the first size bytes and that the file is
	// at least that long; new bytes read zero. An error that matches ErrNoSpace leaves the file usable.
	Preallocate(size int64) error
	// SyncData makes the bytes and the size durable (fdatasync). After an error the bytes written since the
	// last successful sync may be lost, even if a second call succeeds.
	SyncData() error
	// Sync is SyncData with all metadata (fsync).
	Sync() error
	// Size returns the present size in bytes.
	Size() (int64, error)
}
