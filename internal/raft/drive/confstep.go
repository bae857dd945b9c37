package drive

import (
	"fmt"
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/raft/apply"
	"github.com/connectraft/connect/internal/raft/replica"
	"github.com/connectraft/connect/internal/raft/replicaid"
)

// ConfStep is one Raft configuration change. Operators' changes, rejoins and shard moves all consist of such steps. The leader
// proposes a step only if the membership is still at Version. Raft leaves a joint configuration automatically.
type ConfStep struct {
	Version uint64
	Changes []*pb.ConfChangeSingle
	// Members holds the addresses and incarnations to store.
	Members []apply.Member
}

func (s *ConfStep) add(kind pb.ConfChangeType, ids ...uint64) {
	for _, id := range ids {
		s.Changes = append(s.Changes, &pb.ConfChangeSingle{Type: &kind, NodeId: &id})
	}
}

// RegistrationStep returns the step that stores the missing incarnations of d: see PeerFilter.Incarnation. The step is empty if none
// can be stored now. incarnationOf returns 0 for a replica that is not running the group; isPartial reports that there is one.
func RegistrationStep(d *apply.Membership, incarnationOf func(id uint64) uint64) (s ConfStep, isPartial bool) {
	all := AllIDs(d.ConfState)
	for _, id := range all {
		m, _ := d.Member(id)
		if m.Incarnation != 0 {
			continue
		}
		m.ID, m.Incarnation = id, incarnationOf(id)
		if m.Incarnation == 0 {
			isPartial = true
		} else {
			s.Members = append(s.Members, m)
		}
	}
	if len(s.Members) == 0 || len(all) == 1 || isJoint(d) {
		return ConfStep{}, isPartial
	}
	s.Version = d.Version
	s.add(pb.ConfChangeUpdateNode, s.Members[0].ID)
	return s, isPartial
}

// AddIncarnations adds the incarnations of the new voters to a step. A promotion and its incarnation are committed in the same entry,
// so a different data directory can never vote under that replica ID. connected maps replica IDs to incarnations.
func (g *Group) AddIncarnations(s *ConfStep, connected map[uint64]uint64) error {
	for _, change := range s.Changes {
		if change.GetType() != pb.ConfChangeAddNode {
			continue
		}
		id := change.GetNodeId()
		if connected[id] == 0 {
			return fmt.Errorf("%w: node %d is not connected", ErrChangePending, replicaid.Member(id))
		}
		i := slices.IndexFunc(s.Members, func(m apply.Member) bool { return m.ID == id })
		if i < 0 {
			m, _ := g.Applier.Membership().Member(id)
			i, s.Members = len(s.Members), append(s.Members, m)
		}
		s.Members[i].ID, s.Members[i].Incarnation = id, connected[id]
	}
	return nil
}

// ProposeStep proposes a step, and reports false if the group has stopped. done must not block. The event loop calls it if the step
// fails, and the apply stage once the step is applied.
func (g *Group) ProposeStep(s ConfStep, done func(error)) bool {
	return g.Do(func(core *replica.Replica) { core.ChangeMembers(&stepCall{s, done}) })
}

// stepCall is the ConfCall of a ConfStep.
type stepCall struct {
	step ConfStep
	done func(error)
}

func (c *stepCall) Version() uint64               { return c.step.Version }
func (c *stepCall) End(err error, isUnknown bool) { c.done(StepError(err, isUnknown)) }

func (c *stepCall) ConfChange() *pb.ConfChangeV2 {
	change := &pb.ConfChangeV2{Changes: c.step.Changes}
	if len(c.step.Members) > 0 {
		change.Context = apply.AppendMembers(nil, c.step.Members)
	}
	return change
}

// StepError converts the arguments of ConfCall.End to an error of this package, or to nil.
func StepError(err error, isUnknown bool) error {
	switch {
	case !isUnknown:
		return FromCore(err)
	case err == nil:
		return UnknownOutcome("the replica stopped")
	}
	return UnknownOutcome(err.Error())
}
