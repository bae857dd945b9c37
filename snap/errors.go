package snap

import (
	"errors"
	"fmt"
	"syscall"
)

var (
	// ErrNotFound is returned by Load and OpenFile if the snapshot does not exist.
	ErrNotFound = errors.New("snap: no such snapshot")
	// ErrClosed is returned by all methods of a closed Store, and by Commit of a Writer whose
	// store was closed meanwhile; the unfinished file has been removed.
	ErrClosed = errors.New("snap: store is closed")
	// ErrFinished is returned by a Writer that was committed, aborted or has failed before.
	ErrFinished = errors.New("snap: writer is already committed or aborted")
	// ErrInvalid is returned for a Meta that cannot be encoded and for bytes that are not a manifest. Nothing
	// was written, and a retry does not help.
	ErrInvalid = errors.New("snap: invalid manifest")
	// ErrMismatch is returned by Receive for a body that does not match its manifest. The received data is discarded;
	// the sender may try again.
	ErrMismatch = errors.New("snap: body does not match its manifest")
)

// CorruptionError reports a snapshot file that is truncated, corrupted or unreadable. It is returned by Load,
// OpenFile, File and Reader. No part of the file may be used. The file stays on disk, but the store no longer
// lists it; the caller uses an older snapshot or asks another node for one.
type CorruptionError struct {
	// File is the path of the corrupt file.
	File string
	// Offset is the byte of the file at which the corrupt part begins, or -1 if that is unknown.
	Offset int64
	// What names the part that was checked.
	What string
	// Expected and Found describe the mismatch.
	Expected, Found string
}

func (e *CorruptionError) Error() string {
	place := ""
	if e.Offset >= 0 {
		place = fmt.Sprintf(" at offset %d", e.Offset)
	}
	return fmt.Sprintf("snap: %s is corrupt%s: %s: expected %s, found %s",
		e.File, place, e.What, e.Expected, e.Found)
}

// readErrorToCorruption turns the operating system's error for a failed read into a CorruptionError, because the
// content of a bad sector is lost just as if it were corrupted. It returns other errors unchanged.
func readErrorToCorruption(file string, err error) error {
	if _, ok := errors.AsType[syscall.Errno](err); !ok {
		return err
	}
	return &CorruptionError{File: file, Offset: -1, What: "file", Expected: "a readable file", Found: err.Error()}
}

// WriteError reports that a snapshot file could not be written. It is returned by Write, Commit and Receive.
// The unfinished file is removed, and all other snapshots are untouched. If the disk is full, errors.Is(err,
// syscall.ENOSPC) holds, and a later snapshot may succeed.
type WriteError struct {
	// Op is the failed operation, such as "create", "write", "sync" or "rename".
	Op string
	// File is the path of the unfinished file.
	File string
	// Err is the error of the operating system or of bbolt.
	Err error
}

func (e *WriteError) Error() string { return fmt.Sprintf("snap: %s %s: %v", e.Op, e.File, e.Err) }

// Unwrap returns the cause.
func (e *WriteError) Unwrap() error { return e.Err }
