package membership

import (
	"cmp"
	"fmt"
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/identity/replicaid"
	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/engine/raft/drive"
)

// Change is a requested membership change. node.Change documents the fields.
type Change struct {
	Version               uint64
	Add, Learn, Readdress []apply.Member
	Promote, Remove       []uint64
}

// Phase is the stage that a Change has reached.
type Phase int

// The phases, which node.Phase documents.
const (
	PhaseAdding Phase = iota
	PhaseReaddressing
	PhaseCatchingUp
	PhaseTransferring
	PhaseSwitching
	PhaseDecommissioning
	PhaseEvicting
	PhaseConfirming
	PhaseNoShardQuorum
)

// action is the next move of a change: to transfer leadership in PhaseTransferring, to propose a non-empty ConfStep, or else to wait.
type action struct {
	phase Phase
	ConfStep
	waitingFor []Progress
	isComplete bool
}

// plan returns the next action. It does not depend on earlier actions, so a change resumes wherever an earlier attempt or another
// change has left the membership. seen holds the replicas that were members at some time during this change.
func (c *Change) plan(report *GroupReport, seen map[uint64]bool, isCaughtUp func(uint64) bool) (action, error) {
	now := report.Membership
	if err := c.checkAgainst(now, seen); err != nil {
		return action{}, err
	}
	if drive.IsJoint(now) {
		return action{phase: PhaseSwitching}, nil
	}
	if s := c.planAddresses(report); len(s.Changes) > 0 {
		return action{phase: PhaseReaddressing, ConfStep: s}, nil
	}
	if s := c.planLearners(now); len(s.Changes) > 0 {
		return action{phase: PhaseAdding, ConfStep: s}, nil
	}
	var lagging []Progress
	for _, id := range c.joining() {
		if !isVoter(now, id) && !isCaughtUp(id) {
			lagging = append(lagging, report.ProgressOf(id))
		}
	}
	if len(lagging) > 0 {
		return action{phase: PhaseCatchingUp, waitingFor: lagging}, nil
	}
	return planSwitch(report, c.promotions(now), c.removals(now)), nil
}

// joining returns the replicas that have to catch up.
func (c *Change) joining() []uint64 { return slices.Concat(idsOf(c.Add), c.Promote, idsOf(c.Learn)) }

func (c *Change) promotions(now *apply.Membership) []uint64 {
	return slices.DeleteFunc(slices.Concat(idsOf(c.Add), c.Promote), func(id uint64) bool { return isVoter(now, id) })
}

func (c *Change) removals(now *apply.Membership) []uint64 {
	return slices.DeleteFunc(slices.Clone(c.Remove), func(id uint64) bool { return !drive.IsMember(now.ConfState, id) })
}

// finalVoters returns the voters that the completed change leaves.
func (c *Change) finalVoters(now *apply.Membership) []uint64 {
	voters := slices.Concat(now.ConfState.GetVoters(), c.promotions(now))
	return slices.DeleteFunc(voters, func(id uint64) bool { return slices.Contains(c.Remove, id) })
}

// checkAgainst returns an error if the membership makes the change impossible.
func (c *Change) checkAgainst(now *apply.Membership, seen map[uint64]bool) error {
	for _, m := range slices.Concat(c.Add, c.Learn) {
		if seen[m.ID] && !drive.IsMember(now.ConfState, m.ID) {
			return fmt.Errorf("%w: node %d was removed by a concurrent change", drive.ErrConflict, replicaid.Member(m.ID))
		}
		if stored, _ := now.Member(m.ID); stored.Address != "" && stored.Address != m.Address {
			return fmt.Errorf("%w: node %d is already a member at %s: update its address, or give the new node a different "+
				"ID", drive.ErrInvalidChange, replicaid.Member(m.ID), stored.Address)
		}
		for _, other := range now.Members {
			if other.ID != m.ID && other.Address == m.Address && !slices.Contains(c.Remove, other.ID) {
				return fmt.Errorf("%w: node %d already uses address %s; node %d can use that address only by replacing that "+
					"member", drive.ErrInvalidChange, replicaid.Member(other.ID), m.Address, replicaid.Member(m.ID))
			}
		}
	}
	for _, m := range c.Learn {
		if isVoter(now, m.ID) {
			return fmt.Errorf("%w: node %d is a voter and cannot be demoted; remove it instead", drive.ErrInvalidChange,
				replicaid.Member(m.ID))
		}
	}
	for _, id := range slices.Concat(c.Promote, idsOf(c.Readdress)) {
		if !drive.IsMember(now.ConfState, id) {
			return fmt.Errorf("%w: node %d is not a member; add it first", drive.ErrInvalidChange, replicaid.Member(id))
		}
	}
	if !keepsVoter(now, c.Remove) && len(c.Add)+len(c.Promote) == 0 {
		return fmt.Errorf("%w: no voters would remain", drive.ErrInvalidChange)
	}
	return nil
}

// planAddresses stores the new addresses that the membership lacks. An address that comes only from the leader's options is stored
// too, because the other members do not have these options.
func (c *Change) planAddresses(report *GroupReport) ConfStep {
	s := ConfStep{Version: report.Membership.Version}
	for _, m := range c.Readdress {
		old, _ := report.Membership.Member(m.ID)
		updated := apply.Member{ID: m.ID, Incarnation: old.Incarnation,
			Address: cmp.Or(m.Address, old.Address), Client: cmp.Or(m.Client, old.Client), Admin: cmp.Or(m.Admin, old.Admin)}
		// Without a peer address the member stays in WithoutAddress, and the step would repeat forever.
		isUnstored := cmp.Or(m.Address, m.Client, m.Admin) != "" && updated.Address != "" && slices.Contains(report.WithoutAddress, m.ID)
		if updated != old || isUnstored {
			s.Members = append(s.Members, updated)
		}
	}
	if len(s.Members) > 0 {
		s.Add(pb.ConfChangeUpdateNode, s.Members[0].ID)
	}
	return s
}

// planLearners adds all replicas that are not members yet as learners.
func (c *Change) planLearners(now *apply.Membership) ConfStep {
	s := ConfStep{Version: now.Version}
	for _, m := range slices.Concat(c.Add, c.Learn) {
		if !drive.IsMember(now.ConfState, m.ID) {
			m.Incarnation = 0 // the leader registers the incarnation that is connected
			s.Members = append(s.Members, m)
			s.Add(pb.ConfChangeAddLearnerNode, m.ID)
		}
	}
	return s
}

// planSwitch promotes and removes members in one step. A leader that is to be removed first transfers leadership to a remaining
// voter. If none remains, or all that remain are down, the new voters are promoted first.
func planSwitch(report *GroupReport, promote, remove []uint64) action {
	if slices.Contains(remove, report.Leader) {
		ineligible := slices.Clone(remove)
		for _, p := range report.Progress {
			if !p.Connected && len(promote) > 0 { // without new voters, the transfer waits for this one or fails
				ineligible = append(ineligible, p.ID)
			}
		}
		if keepsVoter(report.Membership, ineligible) {
			return action{phase: PhaseTransferring}
		}
		remove = nil
	}
	s := ConfStep{Version: report.Membership.Version}
	s.Add(pb.ConfChangeAddNode, promote...)
	s.Add(pb.ConfChangeRemoveNode, remove...)
	return action{phase: PhaseSwitching, ConfStep: s, isComplete: len(s.Changes) == 0}
}

func isVoter(d *apply.Membership, id uint64) bool {
	return slices.Contains(d.ConfState.GetVoters(), id)
}

func keepsVoter(d *apply.Membership, remove []uint64) bool {
	return slices.ContainsFunc(d.ConfState.GetVoters(), func(id uint64) bool { return !slices.Contains(remove, id) })
}

func idsOf(members []apply.Member) (ids []uint64) {
	for _, m := range members {
		ids = append(ids, m.ID)
	}
	return ids
}
