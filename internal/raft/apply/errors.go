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
	ErrSessionExpired = errors.New("session expired: it was closed, not used for long, or made " +
		"room for newer ones; open another")
	// ErrSequenceTooOld means that the client has already acknowledged or abandoned this sequence number, so the
	// response is no longer cached.
	ErrSequenceTooOld = errors.New("sequence too old: the session has acknowledged it")
	// ErrSessionFull means that the session's response cache is full. The caller must acknowledge the responses that it
	// has received, and retry with the same sequence number.
	ErrSessionFull = errors.New("session full: too many answers are not acknowledged")
)

// These errors reject a catalog command, identically on every replica.
var (
	// ErrGroupExists means that a group with this ID already exists.
	ErrGroupExists = errors.New("the group exists already")
	// ErrGroupRemoved means that the ID belonged to a removed group and cannot be reused.
	ErrGroupRemoved = errors.New("a group of this id was removed, and ids never return")
	// ErrNoGroup means that no group with this ID was ever created.
	ErrNoGroup = errors.New("no such group")
	// ErrGroupID means that the ID is outside the range of groups that can be created or removed.
	ErrGroupID = errors.New("invalid id of a group: want 2 to 2^63")
	// ErrTooManyGroups means that the catalog is full.
	ErrTooManyGroups = errors.New("too many groups")
)

// ErrMalformed means that this version cannot decode an entry or a snapshot. The group must stop on this node.
var ErrMalformed = errors.New("apply: malformed")

// errOtherVersion is an ErrMalformed caused by an unsupported format rather than by corruption.
var errOtherVersion = fmt.Errorf("%w", ErrMalformed)

// otherFormat returns the error for data in a format that this version does not read.
func otherFormat(what string, found, read byte) error {
	return fmt.Errorf("%w: %s of format %d, this version reads format %d: another version has written it", errOtherVersion,
		what, found, read)
}
