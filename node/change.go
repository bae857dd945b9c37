package node

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/connectraft/connect/internal/engine/identity/replicaid"
)

// Change describes a membership change. To replace a node, add the new node and remove the old node in the same
// Change. Listing the same ID in both Add and Remove lets a member that has lost its log rejoin without waiting for
// [Options.ReplaceAfter].
type Change struct {
	// Version is the expected [Membership.Version]. On a mismatch the change fails with [ErrConflict]. Zero disables
	// the check.
	Version uint64
	// Add lists new members, which join as learners and become voters after catching up. A removed member may be added
	// again under its ID, with its previous data directory or an empty one. An ID above 65,535 can be used again only by
	// a node that is running with its previous directory.
	//
	// Adding an existing voter has no effect. It fails with [ErrInvalidChange] if the address differs from the stored one
	// (use Readdress), or if the member has lost its log and cannot rejoin because its ID is above 65,535.
	Add []Member
	// Learn lists new members that remain learners.
	Learn []Member
	// Promote lists existing learners to promote to voters after they catch up.
	Promote []uint64
	// Remove lists the members to remove.
	Remove []uint64
	// Readdress updates the addresses of existing members. Empty address fields are left unchanged.
	//
	// The addresses of initial members are not stored in the log. If the leader's Options.Members does not list such a member, set
	// Address even if it is unchanged.
	Readdress []Member
}

// Phase is a step of a membership change.
type Phase string

const (
	PhaseAdding       Phase = "adding learners"
	PhaseReaddressing Phase = "changing addresses"
	PhaseCatchingUp   Phase = "catching up" // new members receive a snapshot and the log
	PhaseTransferring Phase = "transferring the leadership"
	PhaseSwitching    Phase = "switching voters" // all promotions and removals are applied atomically

	// These phases precede the removal of a member from a sharded cluster.
	PhaseDecommissioning Phase = "moving shard replicas"
	PhaseEvicting        Phase = "evicting shard replicas"
	PhaseConfirming      Phase = "waiting for every shard's leader to confirm"
	PhaseNoShardQuorum   Phase = "waiting because a shard has no quorum, see connect status --shards"
)

// MemberProgress reports how far a member lags behind the leader.
type MemberProgress struct {
	ID        uint64 `json:"id"`
	Connected bool   `json:"connected"`
	Entries   uint64 `json:"entries_behind"`
	Bytes     int64  `json:"bytes_behind"`
	// Snapshot is the index of the snapshot being sent to the member, or 0.
	Snapshot uint64 `json:"snapshot,omitempty"`
	// Restoring is set while the member's state machine is restoring a snapshot.
	Restoring bool `json:"restoring,omitempty"`
	// Shards is the number of shard replicas left on a member that is being removed.
	Shards int `json:"shards,omitempty"`
}

// ChangeProgress reports the progress of a membership change.
type ChangeProgress struct {
	Phase Phase `json:"phase"`
	// Members lists the members that the phase is waiting for.
	Members []MemberProgress `json:"members,omitempty"`
	// Now is the current membership.
	Now Membership `json:"now"`
}

// ChangeError describes a membership change that did not complete. Retrying the same change resumes it.
type ChangeError struct {
	Phase Phase
	// Now is the last observed membership, or the zero value if no leader was found.
	Now Membership
	// Members lists the members that the phase was waiting for.
	Members []MemberProgress
	// Done is a human-readable summary of the current role of each node in the change.
	Done string
	// Begun is set if the change may have been partially applied.
	Begun bool
	// Err is the cause, such as [ErrConflict], [ErrNoQuorum] or a context error.
	Err error
}

func (e *ChangeError) Error() string {
	var b strings.Builder
	if e.Begun {
		b.WriteString("node: membership change is incomplete, and may be partly applied")
	} else {
		b.WriteString("node: membership not changed")
	}
	if e.Phase != "" {
		fmt.Fprintf(&b, " (%s)", e.Phase)
	}
	fmt.Fprintf(&b, ": %v", e.Err)
	for _, m := range e.Members {
		switch {
		case m.Shards > 0:
			fmt.Fprintf(&b, "; node %d has %d shard replicas left", m.ID, m.Shards)
		case !m.Connected:
			fmt.Fprintf(&b, "; node %d is not connected: start it at the specified address with the join option", m.ID)
		case m.Snapshot != 0:
			fmt.Fprintf(&b, "; node %d is receiving the snapshot at index %d", m.ID, m.Snapshot)
		case m.Restoring:
			fmt.Fprintf(&b, "; node %d is restoring a snapshot", m.ID)
		default:
			fmt.Fprintf(&b, "; node %d is %d entries (%d bytes) behind", m.ID, m.Entries, m.Bytes)
		}
	}
	if e.Done != "" {
		fmt.Fprintf(&b, "; now %s", e.Done)
		if !errors.Is(e.Err, ErrInvalidChange) && !errors.Is(e.Err, ErrConflict) {
			b.WriteString("; retry the same change to resume")
		}
	}
	return b.String()
}

func (e *ChangeError) Unwrap() error { return e.Err }

// check refuses a change that is invalid for every membership.
func (c *Change) check() error {
	bad := func(format string, args ...any) error {
		return fmt.Errorf("%w: "+format, append([]any{ErrInvalidChange}, args...)...)
	}
	used := map[uint64]string{}
	for _, part := range c.parts() {
		for _, id := range part.ids {
			if id == 0 || id > replicaid.MemberMax {
				return bad("%s node %d: the ID must be from 1 to 2^62-1", part.name, id)
			}
			if before := used[id]; before != "" && (before != "add" || part.name != "remove") {
				return bad("node %d appears twice: %s and %s", id, before, part.name)
			}
			used[id] = part.name
		}
	}
	if len(used) == 0 {
		return bad("the change is empty")
	}
	for _, m := range slices.Concat(c.Add, c.Learn) {
		if m.Address == "" {
			return bad("node %d has no address", m.ID)
		}
	}
	return nil
}

type changePart struct {
	name string
	ids  []uint64
}

func (c *Change) parts() []changePart {
	return []changePart{{"add", idsOf(c.Add)}, {"learn", idsOf(c.Learn)}, {"promote", c.Promote},
		{"readdress", idsOf(c.Readdress)}, {"remove", c.Remove}}
}

func idsOf(list []Member) (ids []uint64) {
	for _, m := range list {
		ids = append(ids, m.ID)
	}
	return ids
}
