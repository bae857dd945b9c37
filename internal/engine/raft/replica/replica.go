package replica

import (
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/connectraft/connect/internal/engine/identity/replicaid"
)

// These errors mean that the command was definitely not applied.
var (
	// ErrNotLeader means that a command that must not be forwarded reached a non-leader.
	ErrNotLeader = errors.New("replica: not the leader")
	// ErrOverwritten means that another leader's entry was committed at the command's index.
	ErrOverwritten = errors.New("replica: overwritten by another leader")
	// ErrWithdrawn means that the caller canceled the command before it was proposed.
	ErrWithdrawn = errors.New("replica: proposal canceled")
)

// Config holds the parameters and the initial state of a replica.
type Config struct {
	Group, ID      uint64
	ElectionTicks  int
	HeartbeatTicks int
	Storage        raft.Storage
	// Applied is the index of the last entry that the state machine has applied.
	Applied uint64
	// Version is the index of the last membership change at or below Applied.
	Version uint64
	// EntryBytes is the target size of an entry. Commands are batched up to this size.
	EntryBytes int
	// InflightBytes limits both the unacknowledged appends to each peer and the uncommitted entries.
	InflightBytes uint64
	// AppendsAhead is the number of appends that may be waiting for an fsync before the leader stops proposing.
	AppendsAhead int
	// Lease is the duration of the leader lease, measured from the start of a successful ReadIndex request. It must not
	// exceed ElectionTicks-2 ticks, minus an allowance for clock drift between members. Zero disables leases.
	Lease time.Duration
	// Bootstrapped is set if this process has just created the group. No leader can hold a lease that depends on this
	// replica yet, so the replica may vote immediately (see noVoteTicks), and campaign (see firstelection.go).
	Bootstrapped bool
	// LeaderRanks maps member IDs to ranks, which default to 0. A voter with the highest rank starts the first election.
	LeaderRanks map[uint64]int
	// MayReuseGroupID is set if an unreachable node may have an older group with the same ID; see freshterm.go.
	MayReuseGroupID bool
	// VotesWhileEmpty is set if the caller guarantees that no earlier log of the group existed under this ID; see empty.go.
	VotesWhileEmpty bool
	// ReadSeed is the ID of the first ReadIndex request. It must differ across restarts, so that a delayed response to
	// a request from before the restart cannot confirm a new read.
	ReadSeed uint64
	// ReserveMemory, if set, is called on the leader just before a command is added to an entry. An error rejects the command.
	// If mustWait is true, this command and all later commands stay queued until the next Ack or Tick.
	ReserveMemory func(Proposal) (mustWait bool, err error)
	// IsStopping, if set, reports whether a peer is shutting down. HandOverTo never chooses such a peer.
	IsStopping func(id uint64) bool
	// Scratch is the buffer for encoding entries. Replicas that run on the same goroutine may share it. If it is nil,
	// the replica allocates its own.
	Scratch *Scratch
	Logger  raft.Logger
}

// Replica is one replica of a Raft group. It is not safe for concurrent use.
//
// Invariants:
//
//   - A Proposal is in one place at a time. On the leader it moves from queue to proposed, uncommitted and
//     committed. It is returned to the caller exactly once: in Ready.Apply, Ready.Forward or Ready.FailedCommands, or by
//     Sweep or Pending.
//   - proposed is empty between calls to Ready.
//   - Vote requests, votes and append acknowledgements are sent only through Append.Responses, after the state that
//     they depend on is durable.
//   - A configuration change reaches the apply stage only after a commit index that covers it is durable.
type Replica struct {
	config Config
	rn     *raft.RawNode

	// lead, role, term and commit cache raft's state as of the last Ready.
	lead   uint64
	role   raft.StateType
	term   uint64
	commit uint64
	// inRaftReady is set while RawNode.Ready is running.
	inRaftReady bool
	// unsaved, if not nil, holds a new commit index to persist with the next append that needs an fsync; see saveCommitWithNextSync.
	unsaved *pb.HardState
	// last is the index of the last entry passed to the log writer.
	last uint64
	// terms records the terms of the entries up to last.
	terms history
	// mayReuseTerm is set from a restart, or from any start with MayReuseGroupID, until the replica knows a leader or wins a
	// pre-vote; see freshterm.go.
	mayReuseTerm bool
	// unsyncedAppends counts the appends that contain entries and are not yet durable.
	unsyncedAppends int

	// queue holds the commands that have not been proposed yet, in arrival order.
	queue []Proposal
	// uncommittedFull blocks the queue until the next Ack or Tick. It is set when raft reaches its limit of uncommitted
	// bytes.
	uncommittedFull bool
	// delayed blocks the queue until the next Ack or Tick. It is set when the next command must wait, because
	// Config.ReserveMemory requires it or a Preparer cannot be called yet.
	delayed bool
	// forwardFailed blocks the queue until the next Tick or leader change. It is set when commands could not be sent to
	// the leader.
	forwardFailed bool
	// proposed holds the batches that were passed to raft and whose log indexes are not known yet.
	proposed []*Batch
	// uncommitted holds the batches that were appended to the log and are not known to be committed.
	uncommitted batches
	// committed holds the committed entries that Ready has not returned yet, in log order.
	committed []*Apply
	// truncatedTicks counts the consecutive ticks on which an uncommitted batch was beyond the end of the log; see
	// failTruncated.
	truncatedTicks int

	members   members
	transfer  transfer
	reads     reads
	deferred  deferred
	watched   watched
	busy      busy
	pace      pace
	acks      acks
	redundant redundant

	// backlog is this replica's apply backlog in ticks, and peerBacklogs holds the last report of each peer.
	backlog      uint64
	peerBacklogs map[uint64]uint64
	// stepped counts the messages received since the last Ready.
	stepped int
	// noVoteTicks is the number of ticks until the replica may vote or campaign again, unless it suspects that the leader
	// has died. Leadership transfers are exempt.
	noVoteTicks int
	// promiseTicks is the part of that delay on which a lease may depend (lease.go). A suspicion does not shorten it.
	promiseTicks int
	suspicion    suspicion
	// firstElectionTicks is the number of ticks for which campaignFirst still applies. It is 0 after a restart.
	firstElectionTicks int
	// rejectedPreVote is set if the replica has rejected a pre-vote since the last TickRemoved.
	rejectedPreVote bool
	// forcedTerm is the last term in which this replica sent MsgTimeoutNow. It must not use a lease in that term.
	forcedTerm uint64
	// empty is set on a new replica until its first snapshot is durable. An empty replica does not vote.
	empty bool
	// heartbeatCommit is the highest commit index received in a heartbeat, with the sender's term. This replica must
	// have acknowledged the log up to that index, which is used to detect lost entries (heartbeat.go).
	heartbeatCommit position
	// fault is set when the replica detects data loss; see Status.Fault.
	fault error
	// compared buffers the responses generated by compareWithLeader until the next Ready.
	compared []*pb.Message
	// out is the Ready under construction. It is a field so that Pending can recover its commands if raft panics.
	out Ready
}

// Batch describes one entry that this replica proposed. It holds either commands or a membership change.
type Batch struct {
	Index, Term uint64
	Proposals   []Proposal
	change      ConfProposal
}

// New creates a replica from the state in config.Storage.
func New(config Config) (*Replica, error) {
	rn, err := raft.NewRawNode(&raft.Config{
		ID:                          config.ID,
		ElectionTick:                config.ElectionTicks,
		HeartbeatTick:               config.HeartbeatTicks,
		Storage:                     config.Storage,
		Applied:                     config.Applied,
		AsyncStorageWrites:          true,
		MaxSizePerMsg:               uint64(config.EntryBytes),
		MaxCommittedSizePerReady:    maxApplyBytes,
		MaxUncommittedEntriesSize:   config.InflightBytes,
		MaxInflightMsgs:             256,
		MaxInflightBytes:            max(config.InflightBytes, uint64(config.EntryBytes)),
		CheckQuorum:                 true,
		PreVote:                     true,
		ReadOnlyOption:              raft.ReadOnlySafe,
		Logger:                      config.Logger,
		DisableProposalForwarding:   true,
		DisableConfChangeValidation: false,
		StepDownOnRemoval:           true,
	})
	if err != nil {
		return nil, fmt.Errorf("replica: group %d: %w", config.Group, err)
	}
	last, err := config.Storage.LastIndex()
	if err != nil {
		return nil, fmt.Errorf("replica: group %d: %w", config.Group, err)
	}
	_, state, err := config.Storage.InitialState()
	if err != nil {
		return nil, fmt.Errorf("replica: group %d: %w", config.Group, err)
	}
	// A leader may still hold a lease that this replica confirmed before it restarted.
	noVoteTicks := config.ElectionTicks
	if config.Bootstrapped {
		noVoteTicks = 0
	}
	if config.Scratch == nil {
		config.Scratch = new(Scratch)
	}
	// The term may be unavailable if the log is corrupt. The replica then omits the commit hint from its vote responses
	// (hint.go).
	appliedTerm, err := config.Storage.Term(config.Applied)
	if err != nil {
		appliedTerm = 0
	}
	status := rn.BasicStatus()
	r := &Replica{
		noVoteTicks:  noVoteTicks,
		promiseTicks: noVoteTicks,
		mayReuseTerm: !config.Bootstrapped || config.MayReuseGroupID,
		config:       config,
		rn:           rn,
		peerBacklogs: map[uint64]uint64{},
		role:         status.RaftState,
		term:         status.GetTerm(),
		commit:       status.GetCommit(),
		last:         last,
		terms:        readHistory(config.Storage, last),
		acks:         acks{stable: last, queuedForApply: position{config.Applied, appliedTerm}, applied: config.Applied},
		members:      members{state: state, version: config.Version, logged: last},
		reads:        reads{next: config.ReadSeed},
		empty:        len(state.GetVoters()) == 0,
	}
	if config.Bootstrapped && !r.empty {
		r.firstElectionTicks = config.ElectionTicks
	}
	return r, nil
}

// maxStepsPerReady limits the messages that Step accepts between two calls to Ready while raft has pending output.
// The caller stops calling Ready while the disk is stalled, possibly for hours, and raft would buffer a response to
// every message.
const maxStepsPerReady = 1 << 14

// Step validates a message from a peer and passes it to raft. from is the sender as authenticated by the transport.
// Step returns an error for a rejected message. If the message proves that this replica or the leader that sent it
// has lost entries, Step also sets Status.Fault.
func (r *Replica) Step(from uint64, m *pb.Message) error {
	if r.stepped >= maxStepsPerReady && r.rn.HasReady() {
		return nil // drop the message; raft tolerates message loss
	}
	r.stepped++
	if err := r.validate(from, m); err != nil {
		return err
	}
	r.recordLeaderMessage(m)
	m = r.limitHeartbeatCommit(m)
	r.recordPollResponse(m)
	r.recordResponder(m)
	r.recordWatched(m)
	r.recordBacklog(m)
	// Raft has similar checks, but it ignores vote requests only while it has a leader, and postpones ReadIndex
	// requests only if there are several voters.
	if r.withholdsVote(m) || r.losesTieBreak(m) || r.defersPreVote(m) || r.isPrematureReadIndex(m) {
		return nil
	}
	if r.isStaleTermResponse(m) {
		return nil
	}
	// Check that a new leader's log contains the entries that this replica has committed.
	handled, err := r.compareWithLeader(m)
	if handled {
		return err
	}
	err = r.step(m)
	if err != nil && !errors.Is(err, raft.ErrProposalDropped) && !errors.Is(err, raft.ErrStepPeerNotFound) {
		return fmt.Errorf("replica: group %d: step %v from node %d: %w", r.config.Group, m.GetType(),
			replicaid.Member(from), err)
	}
	r.applyHint(m)
	return nil
}

// Ack delivers a response from Append.Responses or Apply.Done that is addressed to this replica. Call it when that
// append is durable or those entries are applied.
func (r *Replica) Ack(m *pb.Message) {
	// Raft never sends itself a heartbeat response. syncCommit and respondToOwnPoll use that message type as a
	// notification that an fsync has completed.
	if m.GetType() == pb.MsgHeartbeatResp {
		if pollID(m) == 0 {
			r.members.unsyncedChanges-- // see syncCommit
		} else {
			r.recordPollResponse(m)
		}
		return
	}
	// The error can be ignored: the message came from raft itself, which discards it only if it is stale or this
	// replica has been removed.
	_ = r.rn.Step(m)
	r.acks.record(m, r.rn.BasicStatus().GetTerm(), r.terms)
	r.uncommittedFull, r.delayed = false, false
	if done := m.GetEntries(); m.GetType() == pb.MsgStorageApplyResp && len(done) > 0 {
		e := done[len(done)-1]
		r.members.applied = position{e.GetIndex(), e.GetTerm()}
	}
	if m.GetType() == pb.MsgStorageAppendResp && m.GetSnapshot() != nil {
		r.empty = false
	}
}

// Appended notifies the replica that an Append containing entries is durable, so the leader may start another. elapsed
// is the monotonic time, as in Ready.
func (r *Replica) Appended(elapsed int64) {
	r.unsyncedAppends--
	r.pace.onDurable(elapsed)
}

// Applied records the monotonic time at which the entries acknowledged through Ack were applied. The leader uses
// the measurement to decide how long to batch commands.
func (r *Replica) Applied(elapsed int64) { r.pace.onApplied(r.members.applied.index, elapsed) }

// ReadsServed notifies the replica that the reads returned in Ready.Reads have been served.
func (r *Replica) ReadsServed() { r.reads.serving = false }

// Read queues reads and takes ownership of the slice. A single ReadIndex request serves all reads that are queued when it is
// sent.
func (r *Replica) Read(arrived []Read) { r.reads.arrived = extend(r.reads.arrived, arrived) }

// extend appends more to list. It takes ownership of more, which avoids a copy if list is empty.
func extend[T any](list, more []T) []T {
	if len(list) == 0 {
		return more
	}
	return append(list, more...)
}

// Unreachable reports that messages to a peer were lost.
func (r *Replica) Unreachable(peer uint64) {
	r.rn.ReportUnreachable(peer)
	r.reads.retryAtNextTick(peer, r.config.ElectionTicks)
}

// SnapshotSent reports the result of sending a snapshot to a peer. The caller must call it once for every MsgSnap,
// or raft never resumes replication to that peer (etcd issue 10225).
func (r *Replica) SnapshotSent(peer uint64, err error) {
	if err != nil {
		r.rn.ReportSnapshot(peer, raft.SnapshotFailure)
		return
	}
	r.rn.ReportSnapshot(peer, raft.SnapshotFinish)
}

// Tick advances the replica's logical clock by one tick.
func (r *Replica) Tick() { r.tick(!r.empty) }

// TickStalled is like Tick but does not tick raft, so the replica starts no election. Forwarding and reads
// continue. The caller uses it on a non-leader whose disk is stalled, which could not win an election, and while an
// election is waiting for slow disks.
func (r *Replica) TickStalled() { r.tick(false) }

func (r *Replica) tick(tickRaft bool) {
	r.redundant.tick(r.last)
	r.tickMembers()
	if tickRaft {
		r.rn.Tick()
	}
	r.tickVoteDelays()
	if tickRaft {
		r.campaignEarly()
		r.campaignFirst()
	}
	r.uncommittedFull, r.delayed, r.forwardFailed = false, false, false
	r.pace.awaitedIndex, r.reads.serving = 0, false // batching delays last at most one tick
	r.Flush()
	r.reads.tick(r.config.ElectionTicks)
	r.tickTransfer()
	r.failTruncated()
	r.forgetSilentLeader()
}

// forgetSilentLeader calls raft's ForgetLeader after an election timeout without a message from the leader. This is
// safe for leases, because noVoteTicks has reached 0. It solves two problems:
//
//   - Raft clears the leader only when the replica campaigns. Learners and empty, stalled or removed replicas do
//     not campaign. Their reads and commands would wait for the old leader forever, and a node that missed its own
//     removal would never query its peers about it.
//   - Raft does not campaign while a committed configuration change is unapplied, but it still resets its election
//     timer. As long as it has a leader, it rejects votes for an election timeout after each reset. A replica with
//     the minimum randomized timeout would therefore never vote.
func (r *Replica) forgetSilentLeader() {
	if r.noVoteTicks == 0 && r.rn.BasicStatus().Lead != raft.None {
		_ = r.rn.ForgetLeader() // no-op on the leader
	}
}

// TickRemoved replaces Tick once the replica has been notified of its removal from the group. noVoteTicks still
// counts down, because a member that has not applied the removal may need this replica's vote. If the replica is
// still the leader, raft is ticked too, so that it can abort a leadership transfer or step down after losing its
// quorum. Ticking a leader never starts an election.
//
// A removed replica campaigns in one case: it has rejected a pre-vote and has not applied its own removal. The
// candidate may need this replica's vote but have a shorter log, so it could never win. Campaigning is safe,
// because unmodified raft would do the same. If the replica wins, it commits and applies its removal and then steps
// down. A replica that has already applied its removal sends the candidate a commit hint instead (hint.go).
func (r *Replica) TickRemoved() {
	r.redundant.tick(r.last)
	switch {
	case r.rn.BasicStatus().RaftState == raft.StateLeader:
		r.rn.Tick()
	case r.rejectedPreVote && isVoter(r.members.state, r.config.ID):
		_ = r.Campaign()
	}
	r.rejectedPreVote = false
	r.forgetSilentLeader() // raft is not ticked, so it would never clear the leader
	r.tickVoteDelays()
	r.uncommittedFull, r.delayed, r.forwardFailed = false, false, false
	r.Flush()
	r.tickTransfer()
}

// Sweep removes and returns canceled commands and reads, which would otherwise accumulate while the group has no
// leader.
func (r *Replica) Sweep() (proposals []Proposal, reads []Read) {
	r.queue, proposals = sweep(r.queue)
	r.reads.waiting = append(r.reads.waiting, r.reads.arrived...)
	r.reads.arrived = nil
	r.reads.waiting, reads = sweep(r.reads.waiting)
	return proposals, reads
}

// TakeReads removes and returns the queued reads for which wanted returns true. The other reads keep their order.
func (r *Replica) TakeReads(wanted func(Read) bool) (reads []Read) {
	r.reads.waiting = append(r.reads.waiting, r.reads.arrived...)
	r.reads.arrived = nil
	r.reads.waiting, reads = partition(r.reads.waiting, wanted)
	return reads
}

// HasRequestsInFlight reports whether any request in flight depends on the local state machine: a read waiting for a
// ReadIndex response, or an uncommitted command that this replica proposed.
func (r *Replica) HasRequestsInFlight() bool {
	return len(r.proposed)+len(r.uncommitted.list) > 0 || r.reads.hasOpenReads()
}

// sweep separates canceled elements from the rest. It calls Withdrawn only once per element, because the result can
// change concurrently.
func sweep[T interface{ Withdrawn() bool }](list []T) (kept, removed []T) {
	return partition(list, T.Withdrawn)
}

// partition filters list in place, and also returns the removed elements.
func partition[T any](list []T, shouldRemove func(T) bool) (kept, removed []T) {
	kept = list[:0]
	for _, element := range list {
		if shouldRemove(element) {
			removed = append(removed, element)
		} else {
			kept = append(kept, element)
		}
	}
	clear(list[len(kept):])
	return kept, removed
}

// Campaign starts an election immediately. It fails if the replica is empty or the last leader may still hold a
// lease.
func (r *Replica) Campaign() error {
	if r.empty {
		return errEmpty
	}
	if !r.mayVote() {
		return errLeaseActive
	}
	return r.rn.Campaign()
}

// Status is an inexpensive summary of a replica's state.
type Status struct {
	Role raft.StateType
	Term uint64
	// Leader is the leader's ID, or 0 if there is no known leader.
	Leader uint64
	Commit uint64
	// LastIndex is the index of the last entry passed to the log writer.
	LastIndex uint64
	// Queued is the number of commands that have not been proposed yet.
	Queued int
	// Version is the index of the last membership change applied to raft.
	Version uint64
	Learner bool
	// HasAppliedOwnTerm is set if the replica is the leader and has applied an entry of its own term, and therefore all entries
	// committed in earlier terms.
	HasAppliedOwnTerm bool
	// Empty is set if the replica has no log yet. An empty replica neither votes nor campaigns.
	Empty bool
	// Fault, if not nil, is the reason why the replica must stop participating in the group.
	Fault error
}

// Status returns the state as of the last Ready.
func (r *Replica) Status() Status {
	return Status{Role: r.role, Term: r.term, Leader: r.lead, Commit: r.commit, LastIndex: r.last,
		Queued: len(r.queue), Version: r.members.version,
		HasAppliedOwnTerm: r.role == raft.StateLeader && r.members.applied.term == r.term,
		Learner:           isLearner(r.members.state, r.config.ID), Empty: r.empty, Fault: r.fault}
}

// IsScanningForConfChanges reports whether the current call to Storage.Entries is raft's scan for unapplied configuration
// changes, which precedes a campaign. Raft's only other calls happen on the leader or inside RawNode.Ready.
func (r *Replica) IsScanningForConfChanges() bool {
	return !r.inRaftReady && r.rn.BasicStatus().RaftState != raft.StateLeader // r.role is as of the last Ready
}

// MatchIndex returns a peer's match index. ok is false if this replica is not the leader or the peer is not a member.
func (r *Replica) MatchIndex(peer uint64) (index uint64, ok bool) {
	if r.role != raft.StateLeader {
		return 0, false
	}
	r.rn.WithProgress(func(id uint64, _ raft.ProgressType, p tracker.Progress) {
		if id == peer {
			index, ok = p.Match, true
		}
	})
	return index, ok
}

// readLeader returns the leader that can serve a ReadIndex request now, or raft.None. This replica qualifies only
// after it has committed an entry of its own term, because its commit index may be stale until then (Raft thesis,
// section 6.4). Raft performs the same check, except in a group with a single voter.
func (r *Replica) readLeader() uint64 {
	status := r.rn.BasicStatus()
	if status.Lead == r.config.ID && r.acks.queuedForApply.term != status.GetTerm() {
		return raft.None
	}
	return status.Lead
}

// canStartRound reports whether Ready can send a new ReadIndex request.
func (r *Replica) canStartRound() bool { return r.reads.needsRound() && r.readLeader() != raft.None }

// isPrematureReadIndex reports whether m is a ReadIndex request that the group's only voter cannot serve yet; see
// readLeader. The sender retries.
func (r *Replica) isPrematureReadIndex(m *pb.Message) bool {
	state := r.members.state
	return m.GetType() == pb.MsgReadIndex && r.readLeader() == raft.None &&
		len(state.GetVoters()) == 1 && len(state.GetVotersOutgoing()) == 0
}

// isStaleTermResponse reports whether m is an obsolete MsgAppResp with index 0. A peer sends such a response to a
// message from an earlier term, to make a deposed leader step down. If that leader has since been reelected, it
// would mistake index 0 for the end of the peer's log and send an unnecessary snapshot.
func (r *Replica) isStaleTermResponse(m *pb.Message) bool {
	return m.GetType() == pb.MsgAppResp && !m.GetReject() && m.GetIndex() == 0 && m.GetTerm() <= r.term
}

// readID encodes the ID of a ReadIndex request or a quorum poll as a message context.
func readID(id uint64) []byte { return binary.LittleEndian.AppendUint64(nil, id) }
