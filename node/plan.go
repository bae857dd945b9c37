package node

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/connectraft/connect/internal/raft/lifeid"
)

// step is what a change does next: one change of the configuration, one transfer, a wait, or
// nothing because it is complete.
type step struct {
	phase    Phase
	request  *controlRequest // nil = none
	wait     []uint64        // for these to catch up; with neither, for the end of a joint one
	complete bool
}

// plan finds the next step of a change from what is now. It is a function of the two alone, so a
// change goes on wherever another one, or an earlier attempt, has left it.
//
// seen are the ids that this change has found to be members; closeBehind tells which of them have caught up.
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

// contradicts says what in the membership makes the change impossible.
func (c *Change) contradicts(now *Membership, seen map[uint64]bool) error {
	for _, m := range slices.Concat(c.Add, c.Learn) {
		is, ok := now.Member(m.ID)
		switch {
		case !ok && seen[m.ID]:
			return fmt.Errorf("%w: another change has removed node %d meanwhile", ErrConflict, lifeid.Member(m.ID))
		case ok && is.Address != "" && is.Address != m.Address:
			return fmt.Errorf("%w: node %d is a member already, at %s: readdress it, or give the "+
				"new node another id", ErrInvalidChange, lifeid.Member(m.ID), is.Address)
		}
		for _, other := range now.all() {
			if other.ID != m.ID && other.Address == m.Address &&
				!slices.Contains(c.Remove, other.ID) {
				return fmt.Errorf("%w: node %d is at %s already; to put node %d in its place: connect member "+
					"replace %d=%s", ErrInvalidChange, lifeid.Member(other.ID), m.Address, lifeid.Member(m.ID), lifeid.Member(other.ID),
					cmp.Or(m.adminAddress(), "HOST:PORT"))
			}
		}
	}
	for _, m := range c.Learn {
		if now.votes(m.ID) {
			return fmt.Errorf("%w: node %d is a voter; remove it instead", ErrInvalidChange, lifeid.Member(m.ID))
		}
	}
	for _, id := range slices.Concat(c.Promote, idsOf(c.Readdress)) {
		if !now.has(id) {
			return fmt.Errorf("%w: node %d is no member; add it first", ErrInvalidChange, lifeid.Member(id))
		}
	}
	for _, m := range now.Voters {
		if !slices.Contains(c.Remove, m.ID) {
			return nil
		}
	}
	if len(c.Add)+len(c.Promote) == 0 {
		return fmt.Errorf("%w: it leaves no voter", ErrInvalidChange)
	}
	return nil
}

// planAddresses puts into the membership what it does not say yet. That the leader has been told the
// same by its own options does not help the others.
func (c *Change) planAddresses(now *Membership) (step, bool) {
	var members []Member
	for _, m := range c.Readdress {
		is, _ := now.Member(m.ID)
		news := m.Address != "" && slices.Contains(now.unplaced, m.ID)
		if to := is.at(m); to != is || news {
			members = append(members, to)
		}
	}
	if len(members) == 0 {
		return step{}, false
	}
	return step{phase: PhaseReaddressing, request: &controlRequest{Ask: askChange,
		Version: now.Version, Members: members,
		Steps: []memberStep{{members[0].ID, becomesKnown}}}}, true
}

// at returns the member at the addresses of to, as far as to has any.
func (m Member) at(to Member) Member {
	m.Address = cmp.Or(to.Address, m.Address)
	m.Client = cmp.Or(to.Client, m.Client)
	m.Admin = cmp.Or(to.Admin, m.Admin)
	return m
}

func (c *Change) planLearners(now *Membership) (step, bool) {
	r := &controlRequest{Ask: askChange, Version: now.Version}
	for _, m := range slices.Concat(c.Add, c.Learn) {
		if now.has(m.ID) {
			continue
		}
		m.Incarnation = 0 // the leader registers what it finds
		r.Members = append(r.Members, m)
		r.Steps = append(r.Steps, memberStep{m.ID, becomesLearner})
	}
	return step{phase: PhaseAdding, request: r}, len(r.Steps) > 0
}

// planSwitch promotes and removes in one change. A leader that is removed hands over to a voter
// that stays; when none does, the new voters come first.
func planSwitch(now *Membership, leader uint64, promote, remove []uint64) step {
	if slices.Contains(remove, leader) {
		stays := slices.ContainsFunc(now.Voters, func(m Member) bool {
			return !slices.Contains(remove, m.ID)
		})
		if stays {
			return step{phase: PhaseTransferring, request: &controlRequest{Ask: askTransfer}}
		}
		remove = nil
	}
	r := &controlRequest{Ask: askChange, Version: now.Version}
	for _, id := range promote {
		r.Steps = append(r.Steps, memberStep{id, becomesVoter})
	}
	for _, id := range remove {
		r.Steps = append(r.Steps, memberStep{id, becomesRemoved})
	}
	if len(r.Steps) == 0 {
		return step{phase: PhaseSwitching, complete: true}
	}
	return step{phase: PhaseSwitching, request: r}
}
