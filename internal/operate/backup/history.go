package backup

import (
	"errors"
	"fmt"
)

// ErrBegunAnew is returned by [History.Add] for a cluster that has lost its data directories and begun anew with empty
// ones. It has the same name and generation as before, so only the incarnations tell.
var ErrBegunAnew = errors.New("the cluster has begun anew without its data")

// History is what the headers of successive backups say about the cluster. Its zero value has seen none.
type History struct {
	isKnown             bool
	cluster, generation string
	incarnations        map[uint64]uint64
	applied             uint64
}

// Add adds the header of the next backup. It returns an error, and adds nothing, if that is of another history: entries
// with the same index and term may differ then.
func (h *History) Add(next *Header) error {
	if h.isKnown && (next.Cluster != h.cluster || next.Generation != h.generation) {
		return fmt.Errorf("it is of cluster %q, generation %q, and what came before is of cluster %q, generation %q",
			next.Cluster, next.Generation, h.cluster, h.generation)
	}
	if h.isAnew(next) {
		return fmt.Errorf("%w: no member is left that had its present data directory before", ErrBegunAnew)
	}
	if !h.isKnown {
		*h = History{isKnown: true, cluster: next.Cluster, generation: next.Generation, incarnations: make(map[uint64]uint64)}
	}
	for member, incarnation := range next.Incarnations {
		h.incarnations[member] = incarnation
	}
	h.applied = max(h.applied, next.Applied)
	return nil
}

// isAnew reports whether no data directory of the cluster before is left. One member with another directory is no sign of
// that: its id may have been removed and given to a new node. A cluster that has begun anew takes no member with a directory of
// the one before, because each of them refuses the other.
//
// If all members are new, they have either replaced the others one by one, and then the log has only grown, or they have begun
// an empty cluster. The same holds if all have new directories: in a cluster that lives, each of these came in by a change of the
// members after the backup before.
func (h *History) isAnew(next *Header) bool {
	hasChanged := false
	for member, incarnation := range next.Incarnations {
		before, ok := h.incarnations[member]
		if ok && before == incarnation {
			return false
		}
		hasChanged = hasChanged || ok
	}
	if h.applied != 0 && next.MembersChanged > h.applied {
		return false
	}
	return hasChanged || next.Applied != 0 && next.Applied < h.applied
}
