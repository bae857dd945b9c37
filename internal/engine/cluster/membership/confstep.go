package membership

import (
	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/engine/raft/drive"
	"github.com/connectraft/connect/internal/engine/raft/replica"
)

// ConfStep is one Raft configuration change. Operators' changes, rejoins and shard moves all consist of such steps. The leader
// proposes a step only if the membership is still at Version. Raft leaves a joint configuration automatically.
type ConfStep struct {
	Version uint64
	Changes []*pb.ConfChangeSingle
	// Members holds the addresses and incarnations to store.
	Members []apply.Member
	// Term, if not 0, is the only term in which the step may be proposed. It is not sent to other nodes.
	Term uint64
}

// Add appends one change of the given kind for each replica.
func (s *ConfStep) Add(kind pb.ConfChangeType, ids ...uint64) {
	for _, id := range ids {
		s.Changes = append(s.Changes, &pb.ConfChangeSingle{Type: &kind, NodeId: &id})
	}
}

// Propose proposes the step, and must run on the group's event loop. done must not block. The event loop calls it if the step
// fails, and the apply stage once the step is applied.
func (s *ConfStep) Propose(core *replica.Replica, done func(error)) {
	// One check is enough: the core fails a waiting change when it loses leadership, before it can be elected again.
	if s.Term != 0 && s.Term != core.Status().Term {
		done(drive.ErrNotLeader)
		return
	}
	core.ChangeMembers(&stepCall{*s, done})
}

// stepCall is the drive.ConfCall of a ConfStep.
type stepCall struct {
	step ConfStep
	done func(error)
}

var _ drive.ConfCall = (*stepCall)(nil)

func (c *stepCall) Version() uint64               { return c.step.Version }
func (c *stepCall) End(err error, isUnknown bool) { c.done(StepError(err, isUnknown)) }

func (c *stepCall) ConfChange() *pb.ConfChangeV2 {
	change := &pb.ConfChangeV2{Changes: c.step.Changes}
	if len(c.step.Members) > 0 {
		change.Context = apply.AppendMembers(nil, c.step.Members)
	}
	return change
}

// StepError converts the arguments of drive.ConfCall.End to an error of package drive, or to nil.
func StepError(err error, isUnknown bool) error {
	switch {
	case !isUnknown:
		return drive.FromCore(err)
	case err == nil:
		return drive.UnknownOutcome("the replica stopped")
	}
	return drive.UnknownOutcome(err.Error())
}
