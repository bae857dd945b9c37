package node

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/connectraft/connect/internal/raft/replicaid"
)

// Change describes a membership change. To replace a node, add the new node and remove the old node in the same
// Change. Listing the same ID in both Add and Remove lets a member that has lost its log rejoin without waiting for
// [Options.ReplaceAfter].
type Change struct {
	// Version is the expected [Membership.Version]. On a mismatch the change fails with [ErrConflict]. Zero disables
	// the check.
	Version uint64
	// Add lists new members, which join as learners and become voters after catching up. Their IDs must not have been
	// used before.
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
	b.WriteString("node: membership not changed")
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

// size is how many nodes the change names.
func (c *Change) size() (count int) {
	for _, part := range c.parts() {
		count += len(part.ids)
	}
	return count
}

func idsOf(list []Member) (ids []uint64) {
	for _, m := range list {
		ids = append(ids, m.ID)
	}
	return ids
}

// step is what a change does next: change the configuration once, transfer the leadership, wait, or nothing because the
// change is complete.
type step struct {
	phase    Phase
	request  *controlRequest // nil = none
	wait     []uint64        // learners to wait for; with no request and none, wait until the joint configuration is left
	complete bool
	// leaving lists the decommissioning members to wait for.
	leaving []MemberProgress
}

// plan returns the next step of a change. It depends only on its arguments and not on earlier steps, so a change
// resumes wherever an earlier attempt or another change has left the membership.
//
// seen has the ids that were members at some time during this change. closeBehind reports whether a learner has caught
// up.
func (c *Change) plan(now *Membership, leader uint64, seen map[uint64]bool,
	closeBehind func(uint64) bool) (step, error) {
	if err := c.contradicts(now, seen); err != nil {
		return step{}, err
	}
	if now.Joint {
		return step{phase: PhaseSwitching}, nil
	}
	if s, ok := c.planAddresses(now); ok {
		return s, nil
	}
	if s, ok := c.planLearners(now); ok {
		return s, nil
	}
	var promote, behind []uint64
	for _, id := range c.joining() {
		if !now.learns(id) {
			continue
		}
		if !contains(c.Learn, id) {
			promote = append(promote, id)
		}
		if !closeBehind(id) {
			behind = append(behind, id)
		}
	}
	if len(behind) > 0 {
		return step{phase: PhaseCatchingUp, wait: behind}, nil
	}
	remove := slices.DeleteFunc(slices.Clone(c.Remove), func(id uint64) bool { return !now.has(id) })
	return planSwitch(now, leader, promote, remove), nil
}

// joining returns the nodes that have to catch up.
func (c *Change) joining() []uint64 { return slices.Concat(idsOf(c.Add), c.Promote, idsOf(c.Learn)) }

// contradicts returns an error if the membership makes the change impossible.
func (c *Change) contradicts(now *Membership, seen map[uint64]bool) error {
	for _, m := range slices.Concat(c.Add, c.Learn) {
		is, ok := now.Member(m.ID)
		switch {
		case !ok && seen[m.ID]:
			return fmt.Errorf("%w: node %d was removed by a concurrent change", ErrConflict, replicaid.Member(m.ID))
		case ok && is.Address != "" && is.Address != m.Address:
			return fmt.Errorf("%w: node %d is already a member at %s: update its address, or give the new node a different "+
				"ID", ErrInvalidChange, replicaid.Member(m.ID), is.Address)
		}
		for _, other := range now.all() {
			if other.ID != m.ID && other.Address == m.Address &&
				!slices.Contains(c.Remove, other.ID) {
				return fmt.Errorf("%w: node %d already uses address %s; node %d can use that address only by replacing that "+
					"member", ErrInvalidChange,
					replicaid.Member(other.ID), m.Address, replicaid.Member(m.ID))
			}
		}
	}
	for _, m := range c.Learn {
		if now.votes(m.ID) {
			return fmt.Errorf("%w: node %d is a voter and cannot be demoted; remove it instead", ErrInvalidChange,
				replicaid.Member(m.ID))
		}
	}
	for _, id := range slices.Concat(c.Promote, idsOf(c.Readdress)) {
		if !now.has(id) {
			return fmt.Errorf("%w: node %d is not a member; add it first", ErrInvalidChange, replicaid.Member(id))
		}
	}
	for _, m := range now.Voters {
		if !slices.Contains(c.Remove, m.ID) {
			return nil
		}
	}
	if len(c.Add)+len(c.Promote) == 0 {
		return fmt.Errorf("%w: no voters would remain", ErrInvalidChange)
	}
	return nil
}

// planAddresses stores the new addresses that the membership does not have yet. An address that the leader knows only
// from its own options is stored too, because the other members do not have these options.
func (c *Change) planAddresses(now *Membership) (step, bool) {
	var members []Member
	for _, m := range c.Readdress {
		is, _ := now.Member(m.ID)
		to := is.at(m)
		// Without a peer address the member stays unplaced, and the step would be repeated for ever.
		news := cmp.Or(m.Address, m.Client, m.Admin) != "" && to.Address != "" && slices.Contains(now.unplaced, m.ID)
		if to != is || news {
			members = append(members, to)
		}
	}
	if len(members) == 0 {
		return step{}, false
	}
	return step{phase: PhaseReaddressing, request: &controlRequest{Op: opChange,
		Version: now.Version, Members: members,
		Steps: []confChangeSingle{{members[0].ID, becomesUpdated}}}}, true
}

// at returns m with the addresses that are set in to.
func (m Member) at(to Member) Member {
	m.Address = cmp.Or(to.Address, m.Address)
	m.Client = cmp.Or(to.Client, m.Client)
	m.Admin = cmp.Or(to.Admin, m.Admin)
	return m
}

// planLearners adds all nodes that are not members yet as learners.
func (c *Change) planLearners(now *Membership) (step, bool) {
	r := &controlRequest{Op: opChange, Version: now.Version}
	for _, m := range slices.Concat(c.Add, c.Learn) {
		if now.has(m.ID) {
			continue
		}
		m.Incarnation = 0 // the leader registers the incarnation that is connected
		r.Members = append(r.Members, m)
		r.Steps = append(r.Steps, confChangeSingle{m.ID, becomesLearner})
	}
	return step{phase: PhaseAdding, request: r}, len(r.Steps) > 0
}

// planSwitch promotes and removes members in one step. A leader that is to be removed first transfers the leadership to
// a remaining voter. If no voter remains, the new voters are promoted first.
func planSwitch(now *Membership, leader uint64, promote, remove []uint64) step {
	if slices.Contains(remove, leader) {
		stays := slices.ContainsFunc(now.Voters, func(m Member) bool {
			return !slices.Contains(remove, m.ID)
		})
		if stays {
			return step{phase: PhaseTransferring, request: &controlRequest{Op: opTransfer}}
		}
		remove = nil
	}
	r := &controlRequest{Op: opChange, Version: now.Version}
	for _, id := range promote {
		r.Steps = append(r.Steps, confChangeSingle{id, becomesVoter})
	}
	for _, id := range remove {
		r.Steps = append(r.Steps, confChangeSingle{id, becomesRemoved})
	}
	if len(r.Steps) == 0 {
		return step{phase: PhaseSwitching, complete: true}
	}
	return step{phase: PhaseSwitching, request: r}
}
