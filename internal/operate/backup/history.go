package backup

import (
	"cmp"
	"errors"
	"fmt"
)

// ErrHistoryReset is returned by [History.Add] if the cluster lost its data directories and was bootstrapped again with the same
// name and generation.
var ErrHistoryReset = errors.New("the cluster lost its data and was bootstrapped again")

// History checks that successive backups come from the same Raft history. The zero value is ready to use.
type History struct {
	isKnown                   bool
	cluster, generation, uuid string
	incarnations              map[uint64]uint64
	applied                   uint64
}

// Add adds the header of the next backup. It returns an error, and adds nothing, if the backup belongs to another
// history, in which entries with the same index and term may differ.
func (h *History) Add(next *Header) error {
	if h.isKnown && (next.Cluster != h.cluster || next.Generation != h.generation) {
		return fmt.Errorf("the earlier backups are from cluster %q, generation %q, but the next backup is from cluster %q, generation %q",
			h.cluster, h.generation, next.Cluster, next.Generation)
	}
	if h.isKnown && h.isReset(next) {
		return fmt.Errorf("%w: every member's data directory has changed since the previous backup", ErrHistoryReset)
	}
	if !h.isKnown {
		*h = History{isKnown: true, cluster: next.Cluster, generation: next.Generation, incarnations: make(map[uint64]uint64)}
	}
	for member, incarnation := range next.Incarnations {
		h.incarnations[member] = incarnation
	}
	h.uuid, h.applied = cmp.Or(next.UUID, h.uuid), max(h.applied, next.Applied)
	return nil
}

// isReset reports whether the cluster was bootstrapped again. If both backups have a UUID from a bootstrap, it compares them.
//
// Two histories can share a derived UUID. In that case a reset is indicated by all data directories being new. One new directory
// proves nothing, because a member ID can be reassigned to a new node. One known directory rules out a reset, because a new
// cluster and a member of the old one reject each other.
//
// If all members or all directories are new, they either replaced the old ones one by one or bootstrapped an empty cluster. In
// the first case the log has only grown, a replica was removed, and the membership has changed since the previous backup.
func (h *History) isReset(next *Header) bool {
	if h.uuid != "" && next.UUID != "" {
		return h.uuid != next.UUID
	}
	hasChanged := false
	for member, incarnation := range next.Incarnations {
		before, ok := h.incarnations[member]
		if ok && before == incarnation {
			return false
		}
		hasChanged = hasChanged || ok
	}
	if h.uuid != next.UUID { // checked after the incarnations, because older CLIs omit the UUID from the CheckedName file
		return true
	}
	if h.applied != 0 && next.MembersChanged > h.applied {
		return false
	}
	return hasChanged || next.Applied != 0 && next.Applied < h.applied
}
