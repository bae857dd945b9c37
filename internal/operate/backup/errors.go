package backup

import (
	"errors"
	"fmt"
)

var (
	// ErrForeign is returned by [NewReader] for something that is no backup, or one of another version.
	ErrForeign = errors.New("backup: unrecognized format")
	// ErrGivenUp is returned by [Reader.Next] and [Reader.Read] for a backup whose sender could not finish it, with its
	// reason. Another attempt may succeed.
	ErrGivenUp = errors.New("backup: aborted by the sender")
)

// DamageError says that a backup is not what was written. Nothing of it may be used.
type DamageError struct {
	// Offset is the start of the frame that fails its check. The damage may be anywhere in that frame.
	Offset          int64
	Expected, Found string
}

func (e *DamageError) Error() string {
	return fmt.Sprintf("backup: corrupted at offset %d: expected %s, found %s", e.Offset, e.Expected, e.Found)
}
