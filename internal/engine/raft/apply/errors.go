package apply

import (
	"errors"
	"fmt"
)

// These errors reject a session command, identically on every replica. The rejected attempt was not applied, but an
// earlier attempt with the same sequence number may have been.
var (
	// ErrSessionExpired means that the session does not exist. Its cached responses are gone, so its commands cannot be
	// retried safely. The caller must open a new session.
	ErrSessionExpired = errors.New("session expired: it was closed, evicted or idle for too long; open a new session")
	// ErrSequenceTooOld means that the client has already acknowledged or abandoned this sequence number, so the
	// response is no longer cached.
	ErrSequenceTooOld = errors.New("sequence too old: the client has already acknowledged this sequence number")
	// ErrSessionFull means that the session's response cache is full. The caller must acknowledge the responses that it
	// has received, and retry with the same sequence number.
	ErrSessionFull = errors.New("session full: too many unacknowledged responses")
)

// These errors reject a catalog command, identically on every replica.
var (
	// ErrGroupExists means that a group with this ID already exists.
	ErrGroupExists = errors.New("group already exists")
	// ErrGroupRemoved means that the ID belonged to a removed group and cannot be reused.
	ErrGroupRemoved = errors.New("the group was removed, and its ID cannot be reused")
	// ErrNoGroup means that no group with this ID was ever created.
	ErrNoGroup = errors.New("no such group")
	// ErrGroupID means that the ID is outside the range of groups that can be created or removed.
	ErrGroupID = errors.New("invalid group ID: want 2 to 2^63")
	// ErrTooManyGroups means that the catalog is full.
	ErrTooManyGroups = errors.New("too many groups")
)

// ErrMalformed means that this version cannot decode an entry or a snapshot. The group must stop on this node.
var ErrMalformed = errors.New("apply: malformed")

// ErrOtherVersion is an ErrMalformed caused by an unsupported format or service version rather than by corruption.
var ErrOtherVersion = fmt.Errorf("%w", ErrMalformed)

// ErrPreamble marks an error of State.Restore that occurred before the state machine's Restore was called.
var ErrPreamble = errors.New("apply: restore snapshot")

// otherFormat returns the error for data in a format that this version does not read.
func otherFormat(what string, found, read byte) error {
	return fmt.Errorf("%w: %s of format %d, this version reads format %d: written by a different version of Connect", ErrOtherVersion,
		what, found, read)
}
