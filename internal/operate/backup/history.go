package backup

import (
	"cmp"
	"errors"
	"fmt"
)

// ErrBegunAnew is returned by [History.Add] for a cluster that has lost its data directories and begun anew with empty
// ones. It has the same name and generation as before.
var ErrBegunAnew = errors.New("the cluster lost its data and was bootstrapped again")

// History is what the headers of successive backups say about the cluster. Its zero value has seen none.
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
	if h.isKnown && h.isAnew(next) {
		return fmt.Errorf("%w: every member's data directory has changed since the previous backup", ErrBegunAnew)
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

// isAnew reports whether the cluster was bootstrapped again. A UUID from a bootstrap decides that.
//
// Two histories can share a derived UUID. Then the sign is that none of the earlier data directories is left. One member with a
// new directory proves nothing, because its id may have been given to a new node. One known directory proves the
// opposite, because a new cluster and a member of the old one refuse each other.
//
// If all members or all directories are new, either they replaced the old ones one by one, or they began an empty
// cluster. In the first case the log has only grown, a replica was removed, and the membership has changed
// since the previous backup.
func (h *History) isAnew(next *Header) bool {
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
	if h.uuid != next.UUID { // only now, because the command of an earlier release omits the UUID from the file CheckedName
		return true
	}
	if h.applied != 0 && next.MembersChanged > h.applied {
		return false
	}
	return hasChanged || next.Applied != 0 && next.Applied < h.applied
}
