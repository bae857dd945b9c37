package backup

import (
	"errors"
	"fmt"
	"time"
)

var (
	// ErrUnknownFormat is returned by [NewReader] if the input is not a backup, or has an unsupported format version.
	ErrUnknownFormat = errors.New("backup: unrecognized format")
	// ErrAborted is returned by [Reader.Next] and [Reader.Read], wrapped with the reason, if the sender aborted the backup. A
	// retry may succeed.
	ErrAborted = errors.New("backup: aborted by the sender")
	// ErrUnavailable is returned by a remote [Store] if a request failed despite retries. The file may be intact, so it must not be
	// skipped like a corrupted one.
	ErrUnavailable = errors.New("object store request failed")
	// ErrLockLost means that another process may be writing a continuous backup. The writer must lock and load it again.
	ErrLockLost = errors.New("the directory or its lock file was deleted or replaced")
)

// CorruptionError reports a corrupted backup. None of its data may be used.
type CorruptionError struct {
	// Offset is the start of the frame that failed verification, after any decompression. The corruption may be anywhere in
	// that frame.
	Offset          int64
	Expected, Found string
}

func (e *CorruptionError) Error() string {
	return fmt.Sprintf("backup: corrupted at offset %d: expected %s, found %s", e.Offset, e.Expected, e.Found)
}

// ArchivedError reports an object in an archive storage class, which cannot be read. It matches [ErrUnavailable].
type ArchivedError struct {
	Path     string
	Modified time.Time // when the object was uploaded, by the store's clock
}

func (e *ArchivedError) Error() string {
	return e.Path + " is archived: restore it in the object store first"
}

func (e *ArchivedError) Unwrap() error { return ErrUnavailable }

// IsArchived reports whether err is an [ArchivedError].
func IsArchived(err error) bool { return errors.As(err, new(*ArchivedError)) }
