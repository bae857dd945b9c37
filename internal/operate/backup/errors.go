package backup

import (
	"errors"
	"fmt"
)

var (
	// ErrForeign is returned by [NewReader] if the input is not a backup, or has an unsupported format version.
	ErrForeign = errors.New("backup: unrecognized format")
	// ErrGivenUp is returned by [Reader.Next] and [Reader.Read], wrapped with the reason, if the sender aborted the backup. A
	// retry may succeed.
	ErrGivenUp = errors.New("backup: aborted by the sender")
)

// DamageError reports a corrupted backup. None of its data may be used.
type DamageError struct {
	// Offset is the start of the frame that failed verification. The corruption may be anywhere in that frame.
	Offset          int64
	Expected, Found string
}

func (e *DamageError) Error() string {
	return fmt.Sprintf("backup: corrupted at offset %d: expected %s, found %s", e.Offset, e.Expected, e.Found)
}
