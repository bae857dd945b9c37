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

// Errors for a membership change that certainly does not happen.
var (
	// ErrConflict: the membership is no longer the version that the change was based on.
	ErrConflict = errors.New("replica: membership changed concurrently")
	// ErrChangePending: another change waits already, or one in progress did not end in time.
	ErrChangePending = errors.New("replica: another membership change is in progress")
	// ErrNoQuorum: too few members have answered the poll to commit entries, in the configuration before the change
	// or after it. The leader waits one election timeout for silent members, and three for members with slow disks.
	// The error's text names both kinds.
	ErrNoQuorum = errors.New("replica: no response from a quorum")
	// ErrNewVoters accompanies ErrNoQuorum if there would be a quorum with the new voters' answers. The caller can
	// repeat the change when they are up.
	ErrNewVoters = errors.New("replica: no response from the new voters")
	// ErrInvalidChange: the change would not result in a valid configuration.
	ErrInvalidChange = errors.New("replica: invalid membership change")
	// ErrTransferFirst: the change removes or demotes the leader, which must transfer its leadership first.
	ErrTransferFirst = errors.New("replica: leadership must be transferred first")
)

// ConfProposal is a request for a membership change.
type ConfProposal interface {
	// ConfChange is the entry to propose. Several changes in one go through joint consensus; the
	// joint configuration is left without another request.
	ConfChange() *pb.ConfChangeV2
	// Version is the membership that the change is based on (Status.Version), 0 = any.
	Version() uint64
}

// ChangeResult says how a change ended that is not applied here.
type ChangeResult struct {
	Change ConfProposal
	Err    error
	// Unknown is set when the change may be committed nevertheless.
	Unknown bool
}

// Membership is the configuration of a group from an index on. A change of several members is
// complete when the configuration has no outgoing voters any more.
type Membership struct {
	Index     uint64
	ConfState *pb.ConfState
	Change    ConfProposal // the request that led to it; nil if another replica proposed the change
}

// members is what a replica knows about the configuration of its group.
//
// A change takes effect when its entry is handed out to be applied. The leader proposes the next change only after
// that entry is acknowledged as applied, because raft would replace it with an empty entry until then. For the same
// reason a new leader waits until its first entry is applied: there may be changes before that entry.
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

	waiting   ConfProposal // requested and not proposed yet
	paused    bool         // raft had no room for the change: it waits, and so do new commands, until the log is applied
	ticks     int          // how long the change has waited, other than for the poll
	pollTicks int          // how long the change has waited for the poll
	poll      poll         // of the waiting change
	polls     uint64       // how many polls this replica has started
}

type position struct{ index, term uint64 }

const versionUnknown = ^uint64(0)

// ChangeMembers requests a change; its result comes in Apply.Members or Ready.Changes. The change waits up to an
// election timeout for an earlier change or a leadership transfer to end. Then it waits for a quorum of both the old
// and the new configuration to answer a poll; see ErrNoQuorum. If another change is already waiting, it fails at
// once. Commands are delayed only while they leave the change no room under raft's limit of uncommitted bytes.
func (r *Replica) ChangeMembers(c ConfProposal) {
	if r.members.waiting != nil {
		r.failChange(c, ErrChangePending)
		return
	}
	r.members.waiting, r.members.ticks, r.members.pollTicks = c, 0, 0
}

func (r *Replica) failChange(c ConfProposal, err error) {
	r.out.Changes = append(r.out.Changes, ChangeResult{Change: c, Err: err})
}

// canAdvanceChange reports whether Ready would do something with the waiting change.
func (r *Replica) canAdvanceChange() bool {
	if r.members.waiting == nil {
		return false
	}
	reason := r.refuseChange(r.members.waiting)
	return !r.keepsWaiting(reason) || errors.Is(reason, ErrNoQuorum) && !r.members.poll.asked
}

// keepsWaiting reports whether a change that is refused for this reason goes on waiting.
func (r *Replica) keepsWaiting(reason error) bool {
	switch {
	case errors.Is(reason, ErrChangePending) && r.members.paused:
		// A paused change needs up to three rounds of commits; see stepChange. If it timed out earlier, the next
		// attempt would start over with the first round.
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

// proposeChange takes the waiting change one step further: it polls the members, proposes the change, or fails it.
func (r *Replica) proposeChange() {
	c := r.members.waiting
	if c == nil {
		return
	}
	err := r.refuseChange(c)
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
			r.uncommittedFull, r.members.paused = true, true // no room for uncommitted bytes
			return
		}
	}
	r.members.waiting, r.members.paused = nil, false
	if err != nil {
		r.failChange(c, err)
	}
}

// stepChange proposes a change. If raft believes another change to be pending, it returns no error but replaces the
// entry in the message with an empty one.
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

// refuseChange returns why a change cannot be proposed now, or nil.
func (r *Replica) refuseChange(c ConfProposal) error {
	status, m := r.rn.BasicStatus(), &r.members
	if status.RaftState != raft.StateLeader {
		return ErrNotLeader
	}
	if v := c.Version(); v != 0 && v != m.version {
		return fmt.Errorf("%w: current version is %d, expected %d", ErrConflict,
			m.version, v)
	}
	if m.applied.term != status.GetTerm() || m.applied.index < m.logged || isJoint(m.state) ||
		status.LeadTransferee != raft.None || r.uncommittedFull || m.paused && m.applied.index < r.last {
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
	return r.checkAnswers(now.Config, next.Config)
}

// checkChange refuses a change that would make raft panic, or enter a joint configuration that raft does not leave by itself.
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

// applyChange applies the change in a committed entry and returns the new membership. Every replica refuses an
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
		r.members.version = e.GetIndex() // apply.Membership counts refused changes too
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
	case errors.Is(r.refuseChange(m.waiting), ErrNoQuorum):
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
func (r *Replica) MembersSettled() bool { return r.members.logged <= r.acks.handed.index }

// PendingChanges removes and returns all requested changes, for a caller that stops serving them.
func (r *Replica) PendingChanges() []ChangeResult {
	ends := r.out.Changes
	r.out.Changes = nil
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

// Progress is what a leader knows about a member.
type Progress struct {
	ID          uint64
	Match, Next uint64 // its log is known to match up to Match; Next is the next index to send
	State       tracker.StateType
	Active      bool   // heard from since the last quorum check, which runs once per election timeout
	Learner     bool   // has no vote
	Snapshot    uint64 // index of the snapshot it is being sent, 0 = none
}

// Progress returns what this replica knows about each member, itself among them; nil when it does not
// lead.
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

// handOutChange applies a membership change and records it in a. batch is nil unless this replica proposed the
// change.
func (r *Replica) handOutChange(e *pb.Entry, batch *Batch, a *Apply) {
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
