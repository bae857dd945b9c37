package replica

import (
	"errors"
	"fmt"
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/confchange"
	pb "go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
	"google.golang.org/protobuf/proto"
)

// These errors mean that the membership change was definitely not applied.
var (
	// ErrConflict means that the membership version does not match the expected version.
	ErrConflict = errors.New("replica: membership changed concurrently")
	// ErrChangePending means that another change is queued, or that a change in progress did not finish in time.
	ErrChangePending = errors.New("replica: another membership change is in progress")
	// ErrNoQuorum means that no quorum of the old or of the new configuration responded to the poll. The leader waits
	// one election timeout for unreachable members, and three for members with slow disks. The message lists both.
	ErrNoQuorum = errors.New("replica: no response from a quorum")
	// ErrNewVoters accompanies ErrNoQuorum if responses from the new voters would complete the quorum. The caller can
	// retry once they are running.
	ErrNewVoters = errors.New("replica: no response from the new voters")
	// ErrInvalidChange means that the resulting configuration would be invalid.
	ErrInvalidChange = errors.New("replica: invalid membership change")
	// ErrTransferFirst means that the change removes or demotes the leader, which must transfer leadership first.
	ErrTransferFirst = errors.New("replica: leadership must be transferred first")
)

// ConfProposal is a request for a membership change.
type ConfProposal interface {
	// ConfChange returns the change to propose. Multiple changes use joint consensus, which ends automatically.
	ConfChange() *pb.ConfChangeV2
	// Version returns the expected Status.Version, or 0 to skip the check.
	Version() uint64
}

// ChangeResult describes a failed membership change.
type ChangeResult struct {
	Change ConfProposal
	Err    error
	// Unknown is set if the change may still be committed.
	Unknown bool
}

// Membership is the configuration that takes effect at an index. A joint change is complete when the configuration
// has no outgoing voters.
type Membership struct {
	Index     uint64
	ConfState *pb.ConfState
	Change    ConfProposal // the request that led to it; nil if another replica proposed the change
}

// members tracks the group's configuration and the pending change. A change takes effect in raft when its committed
// entry is queued for the apply stage.
//
// Invariant: the leader proposes a change only after the previous change is acknowledged as applied. Otherwise raft
// would replace the new change with an empty entry. For the same reason, a new leader waits until the first entry
// of its term is applied.
type members struct {
	state *pb.ConfState
	// version is the index of the entry that led to state. After a snapshot it is versionUnknown until the caller
	// calls Restored.
	version uint64
	// logged is an upper bound on the index of the last change in the log. It is exact, except after a start, a
	// snapshot or a truncation: the replica does not scan its log.
	logged  uint64
	applied position
	// unsyncedChanges counts the changes whose commit index is not durable yet. Nothing is handed out to be applied
	// meanwhile; see syncCommit.
	unsyncedChanges int

	// waiting is the change that was requested and has not been proposed yet.
	waiting ConfProposal
	// paused is set if raft dropped the change at its limit of uncommitted bytes. The change and new commands then wait
	// until the entire log is applied.
	paused    bool
	ticks     int    // how long the change has waited, other than for the poll
	pollTicks int    // how long the change has waited for the poll
	poll      poll   // of the waiting change
	polls     uint64 // how many polls this replica has started
}

type position struct{ index, term uint64 }

const versionUnknown = ^uint64(0)

// ChangeMembers requests a membership change. The result is returned in Apply.Members or Ready.FailedConfChanges. The change
// fails immediately if another change is queued. Otherwise it waits up to an election timeout for an earlier change
// or a leadership transfer to finish, and then for quorums of the old and new configurations to respond to a poll.
// Commands are delayed only if they keep raft at its limit of uncommitted bytes.
func (r *Replica) ChangeMembers(c ConfProposal) {
	if r.members.waiting != nil {
		r.failChange(c, ErrChangePending)
		return
	}
	r.members.waiting, r.members.ticks, r.members.pollTicks = c, 0, 0
}

func (r *Replica) failChange(c ConfProposal, err error) {
	r.out.FailedConfChanges = append(r.out.FailedConfChanges, ChangeResult{Change: c, Err: err})
}

// canAdvanceChange reports whether Ready would do something with the waiting change.
func (r *Replica) canAdvanceChange() bool {
	if r.members.waiting == nil {
		return false
	}
	reason := r.checkCanPropose(r.members.waiting)
	needsPoll := errors.Is(reason, ErrNoQuorum) && !r.members.poll.asked
	return needsPoll || !r.keepsWaiting(reason)
}

// keepsWaiting reports whether a change that is blocked for this reason should keep waiting rather than fail.
func (r *Replica) keepsWaiting(reason error) bool {
	switch {
	case errors.Is(reason, ErrChangePending) && r.members.paused:
		// A paused change waits for several consecutive commits; see stepChange. If it timed out earlier, the next attempt would have to
		// wait for all of them again.
		return r.members.ticks < slowTimeouts*r.config.ElectionTicks
	case errors.Is(reason, ErrChangePending):
		return r.members.ticks < r.config.ElectionTicks
	case errors.Is(reason, errSlowDisks):
		return r.members.pollTicks < slowTimeouts*r.config.ElectionTicks
	case errors.Is(reason, ErrNoQuorum):
		return r.members.pollTicks < r.config.ElectionTicks
	}
	return false
}

// proposeChange advances the waiting change: it polls the members, proposes the change, or fails it.
func (r *Replica) proposeChange() {
	c := r.members.waiting
	if c == nil {
		return
	}
	err := r.checkCanPropose(c)
	if errors.Is(err, ErrNoQuorum) && r.keepsWaiting(err) {
		r.sendPoll()
		return
	}
	r.members.poll = poll{}
	if r.keepsWaiting(err) {
		return
	}
	if err == nil {
		err = r.stepChange(c)
		if errors.Is(err, raft.ErrProposalDropped) {
			r.uncommittedFull, r.members.paused = true, true // raft is at its limit of uncommitted bytes
			return
		}
	}
	r.members.waiting, r.members.paused = nil, false
	if err != nil {
		r.failChange(c, err)
	}
}

// stepChange proposes a change to raft. If another change is pending, raft returns no error but replaces the entry
// in the message with an empty entry.
func (r *Replica) stepChange(c ConfProposal) error {
	data, err := proto.Marshal(c.ConfChange())
	if err != nil {
		return fmt.Errorf("%w: %w", ErrInvalidChange, err)
	}
	m := r.proposal([]*pb.Entry{{Type: pb.EntryConfChangeV2.Enum(), Data: data}})
	if err := r.rn.Step(m); err != nil {
		return err
	}
	if m.GetEntries()[0].GetType() == pb.EntryNormal {
		if r.members.paused { // raft counts the attempt that it dropped as pending until this empty entry is applied
			return raft.ErrProposalDropped
		}
		return ErrChangePending
	}
	r.proposed = append(r.proposed, &Batch{change: c})
	return nil
}

// checkCanPropose returns why a change cannot be proposed now, or nil.
func (r *Replica) checkCanPropose(c ConfProposal) error {
	status, m := r.rn.BasicStatus(), &r.members
	if status.RaftState != raft.StateLeader {
		return ErrNotLeader
	}
	if v := c.Version(); v != 0 && v != m.version {
		return fmt.Errorf("%w: current version is %d, expected %d", ErrConflict,
			m.version, v)
	}
	mayHaveEarlierChange := m.applied.term != status.GetTerm() || m.applied.index < m.logged || isJoint(m.state)
	isDraining := m.paused && m.applied.index < r.last
	if mayHaveEarlierChange || isDraining || status.LeadTransferee != raft.None || r.uncommittedFull {
		return ErrChangePending
	}
	if err := checkChange(c.ConfChange()); err != nil {
		return fmt.Errorf("%w: %w", ErrInvalidChange, err)
	}
	now, err := trackerOf(m.state)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrInvalidChange, err)
	}
	next, err := configAfter(now, c.ConfChange())
	if err != nil {
		return fmt.Errorf("%w: %w", ErrInvalidChange, err)
	}
	if _, votes := next.Voters[0][r.config.ID]; !votes {
		return ErrTransferFirst
	}
	return r.checkPollResponses(now.Config, next.Config)
}

// checkChange rejects a change that would make raft panic, or enter a joint configuration that raft does not leave by itself.
func checkChange(c *pb.ConfChangeV2) error {
	switch c.GetTransition() {
	case pb.ConfChangeTransitionAuto, pb.ConfChangeTransitionJointImplicit:
	default:
		return fmt.Errorf("transition %d", c.GetTransition())
	}
	if len(c.GetChanges()) == 0 {
		return errors.New("no changes")
	}
	for _, single := range c.GetChanges() {
		if id := single.GetNodeId(); id == raft.None || raft.IsLocalMsgTarget(id) {
			return fmt.Errorf("invalid node ID %d", id)
		}
	}
	return nil
}

// trackerOf converts a configuration to raft's internal form.
func trackerOf(state *pb.ConfState) (tracker.ProgressTracker, error) {
	t := tracker.MakeProgressTracker(1, 0)
	var err error
	t.Config, t.Progress, err = confchange.Restore(confchange.Changer{Tracker: t, LastIndex: 1},
		state)
	return t, err
}

// configAfter returns the configuration after a change, or an error if raft would panic on the change. The result
// depends only on the log, so it is the same on every replica.
func configAfter(now tracker.ProgressTracker, c *pb.ConfChangeV2) (tracker.ProgressTracker, error) {
	changer := confchange.Changer{Tracker: now, LastIndex: 1}
	var err error
	switch c.GetTransition() {
	case pb.ConfChangeTransitionAuto, pb.ConfChangeTransitionJointImplicit,
		pb.ConfChangeTransitionJointExplicit:
	default:
		return now, fmt.Errorf("transition %d", c.GetTransition())
	}
	if autoLeave, joint := c.EnterJoint(); c.LeaveJoint() {
		now.Config, now.Progress, err = changer.LeaveJoint()
	} else if joint {
		now.Config, now.Progress, err = changer.EnterJoint(autoLeave, c.GetChanges()...)
	} else {
		now.Config, now.Progress, err = changer.Simple(c.GetChanges()...)
	}
	return now, err
}

// applyChange applies the change in a committed entry and returns the new membership. Every replica rejects an
// invalid change in the same way.
func (r *Replica) applyChange(e *pb.Entry) (*pb.ConfState, error) {
	c, err := parseChange(e)
	if err == nil {
		var now tracker.ProgressTracker
		if now, err = trackerOf(r.members.state); err == nil {
			_, err = configAfter(now, c)
		}
	}
	if err != nil {
		r.config.Logger.Warningf("group %d: rejected the membership change at index %d: %v",
			r.config.Group, e.GetIndex(), err)
		r.members.version = e.GetIndex() // apply.Membership counts rejected changes too
		return nil, fmt.Errorf("%w: %w", ErrInvalidChange, err)
	}
	state := r.rn.ApplyConfChange(c)
	r.members.state, r.members.version = state, e.GetIndex()
	r.reads.revoke()
	return state, nil
}

func parseChange(e *pb.Entry) (*pb.ConfChangeV2, error) {
	if e.GetType() == pb.EntryConfChange {
		var c pb.ConfChange
		err := proto.Unmarshal(e.GetData(), &c)
		return c.AsV2(), err
	}
	var c pb.ConfChangeV2
	err := proto.Unmarshal(e.GetData(), &c)
	return &c, err
}

// tickMembers ages the waiting change, and repeats its poll once per heartbeat interval. It also leaves a joint
// configuration in which raft is stuck: raft drops its own attempt during a leadership transfer, and if the transfer
// fails it tries again only when another entry is applied.
func (r *Replica) tickMembers() {
	m := &r.members
	switch {
	case m.waiting == nil:
	case errors.Is(r.checkCanPropose(m.waiting), ErrNoQuorum):
		m.pollTicks++
		m.poll.asked = m.poll.asked && m.pollTicks%r.config.HeartbeatTicks != 0
	default:
		m.ticks++
	}
	if !isJoint(m.state) || m.applied.index < max(m.logged, m.version) {
		return
	}
	status := r.rn.BasicStatus()
	if status.RaftState == raft.StateLeader && m.applied.term == status.GetTerm() &&
		status.LeadTransferee == raft.None && !r.rn.HasReady() {
		// The only possible error is the limit of uncommitted bytes, which does not apply to an empty entry.
		_ = r.rn.Step(r.proposal([]*pb.Entry{{Type: pb.EntryConfChangeV2.Enum()}}))
	}
}

// trackLastChange updates logged for entries that are appended to the log, and may replace its end.
func (m *members) trackLastChange(entries []*pb.Entry) {
	if len(entries) > 0 {
		m.logged = min(m.logged, entries[0].GetIndex()-1)
	}
	for _, e := range entries {
		if e.GetType() != pb.EntryNormal {
			m.logged = e.GetIndex()
		}
	}
}

// Restored sets the version of the membership in the snapshot that was just restored. Call it before acknowledging
// the snapshot, or at least before the next Ready.
func (r *Replica) Restored(version uint64) { r.members.version = version }

// Members returns the configuration as of the last entry handed out to be applied. The caller must not modify it.
func (r *Replica) Members() *pb.ConfState { return r.members.state }

// MembersSettled reports whether Members reflects every membership change in the log, committed or not.
func (r *Replica) MembersSettled() bool { return r.members.logged <= r.acks.queuedForApply.index }

// PendingChanges removes and returns all requested changes, so that the caller can fail them.
func (r *Replica) PendingChanges() []ChangeResult {
	ends := r.out.FailedConfChanges
	r.out.FailedConfChanges = nil
	if c := r.members.waiting; c != nil {
		r.members.waiting, r.members.paused = nil, false
		ends = append(ends, ChangeResult{Change: c})
	}
	for _, b := range append(r.proposed, r.uncommitted.list...) {
		if b != nil && b.change != nil {
			ends = append(ends, ChangeResult{Change: b.change, Unknown: true})
			b.change = nil
		}
	}
	for _, a := range r.committed {
		for i, m := range a.Members {
			if m.Change != nil {
				ends = append(ends, ChangeResult{Change: m.Change, Unknown: true})
				a.Members[i].Change = nil
			}
		}
	}
	return ends
}

// Progress is the leader's view of one member's replication state.
type Progress struct {
	ID          uint64
	Match, Next uint64 // its log is known to match up to Match; Next is the next index to send
	State       tracker.StateType
	Active      bool   // heard from since the last quorum check, which runs once per election timeout
	Learner     bool   // has no vote
	Snapshot    uint64 // index of the snapshot it is being sent, 0 = none
}

// Progress returns the progress of every member, including this replica. It returns nil on a non-leader.
func (r *Replica) Progress() (list []Progress) {
	if r.role != raft.StateLeader {
		return nil
	}
	r.rn.WithProgress(func(id uint64, kind raft.ProgressType, p tracker.Progress) {
		list = append(list, Progress{ID: id, Match: p.Match, Next: p.Next, State: p.State,
			Active:  p.RecentActive || id == r.config.ID,
			Learner: kind == raft.ProgressTypeLearner, Snapshot: p.PendingSnapshot})
	})
	return list
}

func isJoint(state *pb.ConfState) bool { return len(state.GetVotersOutgoing()) > 0 }

// isVoter reports whether a node is a voter, in either half of a joint configuration.
func isVoter(state *pb.ConfState, id uint64) bool {
	return slices.Contains(state.GetVoters(), id) || slices.Contains(state.GetVotersOutgoing(), id)
}

func isLearner(state *pb.ConfState, id uint64) bool {
	return slices.Contains(state.GetLearners(), id)
}

// applyCommittedChange applies a membership change and records it in a. batch is nil unless this replica proposed the
// change.
func (r *Replica) applyCommittedChange(e *pb.Entry, batch *Batch, a *Apply) {
	var own ConfProposal
	if batch != nil {
		own = batch.change
	}
	// Record the change first, so that PendingChanges finds it if raft panics.
	a.Members = append(a.Members, Membership{Index: e.GetIndex(), Change: own})
	last := len(a.Members) - 1
	state, err := r.applyChange(e)
	if err == nil {
		a.Members[last].ConfState = state
		return
	}
	a.Members = a.Members[:last]
	if own != nil {
		r.failChange(own, err)
	}
}
