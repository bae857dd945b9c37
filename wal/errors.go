package wal

import (
	"errors"
	"fmt"
)

var (
	// ErrLocked is returned by Open when another Log, in this process or another one, has the directory open.
	// Nothing was read or changed.
	ErrLocked = errors.New("wal: directory is locked by another process")
	// ErrPoisoned is returned, together with the original error, by all writes after a failed write or fsync. It is
	// unknown how much of the last append reached the disk. The caller should step down and exit; the next Open
	// recovers the log.
	ErrPoisoned = errors.New("wal: log is unusable after an I/O error")
	// ErrDiskFull is returned by Append and Compact when there is no space and nothing was written. The log is
	// unchanged, and the same call succeeds once space is available. ErrDiskFull is also returned if the process has no
	// file descriptor left for the next segment.
	ErrDiskFull = errors.New("wal: no space left on the device")
	// ErrMissing is returned by Open if Options.Existing is set and the directory contains no log.
	ErrMissing = errors.New("wal: the log is missing")
	// ErrClosed is returned by calls after Close.
	ErrClosed = errors.New("wal: log is closed")
	// ErrInvalid is returned for invalid arguments, such as entries that leave a gap or are already compacted, or an
	// update that exceeds a size limit. Nothing was written. The cause is a bug in the caller or, for Log.Repair,
	// entries from a peer that do not match the log.
	ErrInvalid = errors.New("wal: invalid argument")
)

// handlesError reports that no file handle is left. It matches ErrDiskFull.
type handlesError struct{ err error }

func (e *handlesError) Error() string        { return "wal: out of file descriptors: " + e.err.Error() }
func (e *handlesError) Unwrap() error        { return e.err }
func (e *handlesError) Is(target error) bool { return target == ErrDiskFull }

// IdentityError is returned by Open for the log of another node or cluster. Nothing was changed.
type IdentityError struct {
	Dir         string
	Want, Found Identity
}

func (e *IdentityError) Error() string {
	return fmt.Sprintf("wal: %s belongs to node %d of cluster %q, not to node %d of cluster %q",
		e.Dir, e.Found.NodeID, e.Found.ClusterID, e.Want.NodeID, e.Want.ClusterID)
}

// CorruptionError describes fsynced data that is now corrupt or missing. [Open] returns it unless Options.Repair is
// set. [Group.Corruption] returns it for a fenced group.
type CorruptionError struct {
	// File is the name of the file inside the log's directory, and Offset the first bad byte. File is empty if the
	// entire log was lost, or the corruption was found in an earlier run.
	File   string `json:"file"`
	Offset int64  `json:"offset"`
	// Group is the affected raft group. 0 means that the whole log is unreadable.
	Group uint64 `json:"group"`
	// FirstIndex to LastIndex are the missing entries. LastIndex is 0 if the end of the gap is unknown.
	FirstIndex uint64 `json:"first_index"`
	LastIndex  uint64 `json:"last_index"`
	// Floor is a lower bound of the group's last durable index before the corruption.
	Floor uint64 `json:"floor"`
	// Resume is the index of the first intact entry after the gap, or 0 if there is none. The entries given to Log.Repair must
	// include this entry as their last, which shows that they belong to the same log.
	Resume uint64 `json:"resume"`
	// OpenEnd is true if entries after Floor may be missing too.
	OpenEnd bool `json:"open_end,omitempty"`
	// Rejoined is the last term in which the group may have acknowledged the lost entries, if the
	// log records that it resumed replication while fenced and has lost nothing since. Otherwise 0.
	Rejoined uint64 `json:"rejoined,omitempty"`
	// Expected and Found describe the corruption at File and Offset.
	Expected string `json:"expected"`
	Found    string `json:"found"`
}

// IsHole reports whether the missing entries are a gap in the middle of the log, and the tail of the log is intact.
// [Log.Repair] can fill such a gap.
func (e *CorruptionError) IsHole() bool { return e.Resume != 0 && !e.OpenEnd && e.Rejoined == 0 }

func (e *CorruptionError) Error() string {
	where := ""
	if e.File != "" {
		where = fmt.Sprintf(" in %s at offset %d", e.File, e.Offset)
	}
	if e.Group == 0 {
		return fmt.Sprintf("wal: corruption%s: the log is unreadable: expected %s, found %s", where, e.Expected, e.Found)
	}
	last := "?"
	if e.LastIndex != 0 {
		last = fmt.Sprint(e.LastIndex)
	}
	return fmt.Sprintf("wal: corruption%s: group %d lost entries %d to %s (last known durable index %d):"+
		" expected %s, found %s", where, e.Group, e.FirstIndex, last, e.Floor,
		e.Expected, e.Found)
}
