package replica

import (
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/connectraft/connect/internal/raft/replicaid"
)

// Errors for commands that were certainly not applied.
var (
	// ErrNotLeader: a command that must not be forwarded reached a replica that is not the leader.
	ErrNotLeader = errors.New("replica: not the leader")
	// ErrOverwritten: another leader's entry was committed at the command's index.
	ErrOverwritten = errors.New("replica: overwritten by another leader")
	// ErrWithdrawn: the caller stopped waiting before the command was proposed.
	ErrWithdrawn = errors.New("replica: withdrawn")
)

// Config has the parameters and the initial state of a replica.
type Config struct {
	Group, ID      uint64
	ElectionTicks  int
	HeartbeatTicks int
	Storage        raft.Storage
	Applied        uint64 // index of the last entry that the state machine has applied
	Version        uint64 // index of the last membership change at or below Applied
	EntryBytes     int    // commands are packed into entries of about this size
	InflightBytes  uint64 // limits unacknowledged appends to one peer, and uncommitted entries
	AppendsAhead   int    // limits appends of new entries that are handed out and not yet durable
	// Lease is how long after the start of a confirmed round the leader may answer reads without another round. It
	// must not exceed ElectionTicks-2 ticks, minus an allowance for clock drift between members. 0 = every read needs
	// a round.
	Lease time.Duration
	// Bootstrapped is set if the group was created on this node in this run. Then no earlier run can have promised a
	// leader to withhold its vote (lease.go), so the replica may vote at once.
	Bootstrapped bool
	// ReadSeed is the id of the first read round. It must differ between runs of a node: a late answer to a round of
	// the previous run must not confirm a read of this one.
	ReadSeed uint64
	// Admit, if set, is called on the leader just before a claimed command enters the log. An error rejects the command. Otherwise, if
	// it must wait, it stays queued with all later ones until the next acknowledgement or tick.
	Admit func(Proposal) (mustWait bool, err error)
	// ReviseSystem, unless nil, returns what a leader proposes in place of a system command, in as many bytes. index is where
	// the entry is expected. The leader has applied all entries of earlier terms by then.
	ReviseSystem func(command []byte, index uint64) []byte
	// Scratch may be shared by replicas that one goroutine calls; nil = the replica allocates its own.
	Scratch *Scratch
	Logger  raft.Logger
}

// Replica is one replica of a group. It is not safe for concurrent use: one owner calls it.
type Replica struct {
	config Config
	rn     *raft.RawNode

	lead uint64         // as of the last Ready
	role raft.StateType // as of the last Ready
	term uint64         // as of the last Ready
	// commit is the commit index as of the last Ready.
	commit uint64
	// inRaftReady is set during the call of raft's Ready.
	inRaftReady bool
	// unsaved has a commit index that waits for the next synced append; nil = none. See piggybackCommit.
	unsaved *pb.HardState
	// last is the index of the last entry handed to the log.
	last uint64
	// terms has the terms of the entries up to last.
	terms history
	// unsyncedAppends counts the appends of new entries that were handed out and not acknowledged.
	unsyncedAppends int

	queue []Proposal // not proposed yet, in order
	// uncommittedFull is set when raft has reached its limit of uncommitted bytes, or a system command waits for
	// ReviseSystem. The queue waits for the next acknowledgement or tick.
	uncommittedFull bool
	delayed         bool // see Config.Admit
	// forwardFailed is set when commands could not be sent to the leader. The queue waits for the next tick or a new leader.
	forwardFailed bool
	proposed      []*Batch // proposed since the last Ready; the next Ready tells their indexes
	uncommitted   batches  // in the log, not committed yet
	// truncatedTicks counts for how many ticks placed has had batches beyond the end of the log; see failTruncated.
	truncatedTicks int

	members  members
	transfer transfer
	reads    reads
	stepped  int // messages since the last Ready
	deferred deferred
	busy     busy
	pace     pace
	acks     acks
	// noVoteTicks is for how many more ticks the replica withholds its vote, except in a leadership transfer
	// (lease.go).
	noVoteTicks     int
	rejectedPreVote bool // since the last TickRemoved
	// forcedTerm is the last term in which this replica led and sent MsgTimeoutNow. It has no lease in that term.
	forcedTerm uint64
	empty      bool // nothing is durable in the log yet: see empty.go
	// heartbeatCommit is the highest commit index in the heartbeats of one term. The leader of that term counts on
	// this replica having the log up to there (heartbeat.go).
	heartbeatCommit position
	fault           error
	// committed queues, in order, the entries that raft has handed out to be applied and Ready has not returned yet.
	committed []*Apply
	// compared has the responses of compareWithLeader until the next Ready; see sendComparisonResponses.
	compared []*pb.Message
	// out is the Ready under construction. It is a field so that Pending can recover its commands if raft panics
	// halfway.
	out Ready
}

// Batch is one entry that this replica proposed: commands, or a change of the membership.
type Batch struct {
	Index, Term uint64
	Proposals   []Proposal
	change      ConfProposal
}

// New makes a replica on the state in config.Storage.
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
	noVoteTicks := config.ElectionTicks
	if config.Bootstrapped {
		noVoteTicks = 0
	}
	if config.Scratch == nil {
		config.Scratch = new(Scratch)
	}
	// Without a term, as when a damaged log does not tell it, refusals of votes carry no hint.
	appliedTerm, err := config.Storage.Term(config.Applied)
	if err != nil {
		appliedTerm = 0
	}
	status := rn.BasicStatus()
	r := &Replica{
		noVoteTicks: noVoteTicks,
		config:      config,
		rn:          rn,
		role:        status.RaftState,
		term:        status.GetTerm(),
		commit:      status.GetCommit(),
		last:        last,
		terms:       readHistory(config.Storage, last),
		acks:        acks{stable: last, handed: position{config.Applied, appliedTerm}, applied: config.Applied},
		members:     members{state: state, version: config.Version, logged: last},
		reads:       reads{next: config.ReadSeed},
		empty:       len(state.GetVoters()) == 0,
	}
	return r, nil
}

// Tick tells the replica that one tick of time has passed.
func (r *Replica) Tick() { r.tick(!r.empty) }

// TickStalled is Tick without a tick for raft, so the replica starts no election. Forwarded commands and reads go on. It
// is for a replica that does not lead and whose disk hangs, which could not win, and for an election that still waits
// for slow disks.
func (r *Replica) TickStalled() { r.tick(false) }

func (r *Replica) tick(raft bool) {
	r.tickMembers()
	if raft {
		r.rn.Tick()
	}
	r.noVoteTicks = max(0, r.noVoteTicks-1)
	r.uncommittedFull, r.delayed, r.forwardFailed = false, false, false
	r.pace.newest, r.reads.answering = 0, false // answers that take longer are not waited for
	r.Flush()
	r.reads.tick(r.config.ElectionTicks)
	r.tickTransfer()
	r.failTruncated()
	r.forgetSilentLeader()
}

// forgetSilentLeader has the replica forget a leader that was silent for an election timeout. Raft forgets the leader only when the
// replica stands for election, and some replicas do not stand: a learner, an empty replica, a replica whose disk hangs, and a removed
// one. Their reads and commands would wait for the old leader, and a node that misses its removal would never ask about it.
//
// Raft also refuses to stand while a committed membership change is not applied here, but restarts its election timer. While it
// knows a leader, it refuses its vote for an election timeout after each restart. With the shortest timer it would never vote.
//
// The promise to the leader (lease.go) has ended by then: noVoteTicks is 0.
func (r *Replica) forgetSilentLeader() {
	if r.noVoteTicks == 0 && r.rn.BasicStatus().Lead != raft.None {
		_ = r.rn.ForgetLeader() // a leader ignores it
	}
}

// TickRemoved is Tick for a replica that was told that it is no longer a member. noVoteTicks still runs out, because
// a member that does not know of the removal yet may need this replica's vote. If the replica still leads, raft gets
// the tick too, so that it can abort a leadership transfer and step down when no majority answers. A leader's ticks
// start no election.
//
// The replica campaigns only if it has refused a pre-vote, as it does to a member with a shorter log, and has not
// applied its removal. That member needs this vote and can never get it. In plain raft both would campaign, so this
// is safe. If the replica wins, it commits the removal, applies it, and steps down. A replica that has applied its
// removal sends a hint instead (hint.go).
func (r *Replica) TickRemoved() {
	switch {
	case r.rn.BasicStatus().RaftState == raft.StateLeader:
		r.rn.Tick()
	case r.rejectedPreVote && isVoter(r.members.state, r.config.ID):
		_ = r.Campaign()
	}
	r.rejectedPreVote = false
	r.forgetSilentLeader() // raft gets no ticks here, so it would remember the leader for ever
	r.noVoteTicks = max(0, r.noVoteTicks-1)
	r.uncommittedFull, r.delayed, r.forwardFailed = false, false, false
	r.Flush()
	r.tickTransfer()
}

// Sweep removes commands and reads that their callers no longer wait for. Otherwise they would pile up in a group that
// has no leader for long.
func (r *Replica) Sweep() (proposals []Proposal, reads []Read) {
	r.queue, proposals = sweep(r.queue)
	r.reads.waiting = append(r.reads.waiting, r.reads.arrived...)
	r.reads.arrived = nil
	r.reads.waiting, reads = sweep(r.reads.waiting)
	return proposals, reads
}

// TakeReads removes and returns the wanted reads among those that wait for a round. The others keep their order.
func (r *Replica) TakeReads(wanted func(Read) bool) (reads []Read) {
	r.reads.waiting = append(r.reads.waiting, r.reads.arrived...)
	r.reads.arrived = nil
	r.reads.waiting, reads = partition(r.reads.waiting, wanted)
	return reads
}

// HasUnservedReads reports whether this replica's own state machine has to answer something soon: commands that the
// replica has proposed and does not know to be committed, or the reads of an open round.
func (r *Replica) HasUnservedReads() bool {
	return len(r.proposed)+len(r.uncommitted.list)+len(r.reads.current) > 0
}

// sweep separates the withdrawn elements from those that still wait. It asks each element only once, because the
// answer may change at any moment.
func sweep[T interface{ Withdrawn() bool }](list []T) (waiting, left []T) {
	return partition(list, T.Withdrawn)
}

func partition[T any](list []T, leaves func(T) bool) (waiting, left []T) {
	waiting = list[:0]
	for _, element := range list {
		if leaves(element) {
			left = append(left, element)
		} else {
			waiting = append(waiting, element)
		}
	}
	clear(list[len(waiting):])
	return waiting, left
}

// maxStepsPerReady is how many messages Step accepts between two calls of Ready while raft has output pending. The caller
// stops calling Ready while the disk hangs, which may last for hours, and raft would keep its response to each
// message.
const maxStepsPerReady = 1 << 14

// Step handles a message from a peer; from is the sender as the transport has authenticated it. If the message is
// refused (gate.go, compare.go), raft does not see it and Step returns the reason. A refusal that proves lost entries
// here, or at the leader that sent the message, also sets Status.Fault.
func (r *Replica) Step(from uint64, m *pb.Message) error {
	if r.stepped >= maxStepsPerReady && r.rn.HasReady() {
		return nil // to raft the message is lost
	}
	r.stepped++
	if err := r.validate(from, m); err != nil {
		return err
	}
	m = r.limitHeartbeatCommit(m)
	r.resetNoVoteTicks(m)
	r.recordPollResponse(m)
	r.recordResponder(m)
	if r.withholdsVote(m) || r.isPrematureReadIndex(m) {
		return nil // raft drops these too, but the first only if it knows the leader, and the
		// second only if there are several voters
	}
	if r.isStaleTermResponse(m) {
		return nil
	}
	if taken, err := r.compareWithLeader(m); taken {
		return err
	}
	if err := r.step(m); err != nil && !errors.Is(err, raft.ErrProposalDropped) &&
		!errors.Is(err, raft.ErrStepPeerNotFound) {
		return fmt.Errorf("replica: group %d: step %v of node %d: %w", r.config.Group, m.GetType(),
			replicaid.Member(from), err)
	}
	r.applyHint(m)
	return nil
}

// Ack delivers a response from Append.Responses or Apply.Done that is addressed to this replica. Call it when that
// append is durable or those entries are applied.
func (r *Replica) Ack(m *pb.Message) {
	if m.GetType() == pb.MsgHeartbeatResp { // from syncCommit or respondToOwnPoll: raft sends itself no heartbeats
		if pollID(m) == 0 {
			r.members.unsyncedChanges-- // see syncCommit
		} else {
			r.recordPollResponse(m)
		}
		return
	}
	// Responses come from the replica's own Ready. Raft ignores outdated ones, and those of a replica that has left the
	// group.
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

// Appended reports that an append with new entries is durable, which makes room for the next one. mono is as in
// Ready.
func (r *Replica) Appended(mono int64) {
	r.unsyncedAppends--
	r.pace.onDurable(mono)
}

// Applied reports that the entries acknowledged through Ack so far were applied, and their commands answered, at time
// mono (as in Ready).
func (r *Replica) Applied(mono int64) { r.pace.onApplied(r.members.applied.index, mono) }

// ReadsServed reports that the reads of a confirmed round were answered.
func (r *Replica) ReadsServed() { r.reads.answering = false }

// Read queues reads. One round of ReadIndex serves all reads that wait when it starts.
func (r *Replica) Read(arrived []Read) { r.reads.arrived = append(r.reads.arrived, arrived...) }

// Unreachable reports that messages to a peer were lost.
func (r *Replica) Unreachable(peer uint64) {
	r.rn.ReportUnreachable(peer)
	r.reads.retryAtNextTick(peer, r.config.ElectionTicks)
}

// SnapshotSent reports how the transfer of a snapshot to a peer ended. Every MsgSnap among the
// effects must be answered by one call, or raft waits for ever (etcd issue 10225).
func (r *Replica) SnapshotSent(peer uint64, err error) {
	if err != nil {
		r.rn.ReportSnapshot(peer, raft.SnapshotFailure)
		return
	}
	r.rn.ReportSnapshot(peer, raft.SnapshotFinish)
}

// Campaign starts an election at once. It fails if the replica is empty, or while the last leader may hold a lease.
func (r *Replica) Campaign() error {
	if r.empty {
		return errEmpty
	}
	if r.noVoteTicks > 0 {
		return errLeaseActive
	}
	return r.rn.Campaign()
}

// Status is a summary of a replica's state that is cheap to get.
type Status struct {
	Role      raft.StateType
	Term      uint64
	Leader    uint64 // 0 = not known
	Commit    uint64
	LastIndex uint64 // handed to the log
	Queued    int    // commands not proposed yet
	Version   uint64 // index of the last membership change handed out to be applied
	Learner   bool   // has no vote
	// Current is set if the replica leads and has applied an entry of its own term, and so all entries committed
	// earlier.
	Current bool
	Empty   bool  // it has no log yet, and neither votes nor campaigns
	Fault   error // why the replica cannot take part, nil when it can
}

// Status returns the state as of the last Ready.
func (r *Replica) Status() Status {
	return Status{Role: r.role, Term: r.term, Leader: r.lead, Commit: r.commit, LastIndex: r.last,
		Queued: len(r.queue), Version: r.members.version,
		Current: r.role == raft.StateLeader && r.members.applied.term == r.term,
		Learner: isLearner(r.members.state, r.config.ID), Empty: r.empty, Fault: r.fault}
}

// LooksForChanges tells the storage why raft is asking it for entries. It is true if raft only scans the committed,
// unapplied entries for membership changes, as it does before an election. Raft's other reads happen on a leader, or
// in Ready for the entries to apply.
func (r *Replica) LooksForChanges() bool {
	return !r.inRaftReady && r.rn.BasicStatus().RaftState != raft.StateLeader // r.role is as of the last Ready
}

// Reached returns the index up to which a peer's log is known to match the leader's. It reports false if this replica
// does not lead or the peer is not a member.
func (r *Replica) Reached(peer uint64) (index uint64, ok bool) {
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

// readLeader returns the leader that can confirm a round of ReadIndex now, or raft.None. This replica can do so only
// after an entry of its own term is committed: until then its commit index may lag that of earlier terms (thesis
// section 6.4). Raft checks this itself, except in a group with a single voter.
func (r *Replica) readLeader() uint64 {
	status := r.rn.BasicStatus()
	if status.Lead == r.config.ID && r.acks.handed.term != status.GetTerm() {
		return raft.None
	}
	return status.Lead
}

// canStartRound reports whether Ready would begin a round of ReadIndex.
func (r *Replica) canStartRound() bool { return r.reads.wanted() && r.readLeader() != raft.None }

// isPrematureReadIndex reports whether m is a peer's ReadIndex that the only voter cannot answer yet; see readLeader. The
// peer asks again.
func (r *Replica) isPrematureReadIndex(m *pb.Message) bool {
	state := r.members.state
	return m.GetType() == pb.MsgReadIndex && r.readLeader() == raft.None &&
		len(state.GetVoters()) == 1 && len(state.GetVotersOutgoing()) == 0
}

// isStaleTermResponse reports whether m is a peer's response to a message of an earlier term, and names no term newer
// than this replica's. Such a response is meant to make a deposed leader step down. A leader that has been re-elected
// since would read its index, 0, as the end of the peer's log, and send a snapshot that the peer does not need.
func (r *Replica) isStaleTermResponse(m *pb.Message) bool {
	return m.GetType() == pb.MsgAppResp && !m.GetReject() && m.GetIndex() == 0 && m.GetTerm() <= r.term
}

// readID encodes the id of a read round or a poll as the context of a message.
func readID(id uint64) []byte { return binary.LittleEndian.AppendUint64(nil, id) }
