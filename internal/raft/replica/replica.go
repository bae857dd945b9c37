package replica

import (
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/connectraft/connect/internal/raft/lifeid"
)

// Errors that the effects carry for commands that were surely not applied.
var (
	// ErrNotLeader: a command that must not be forwarded reached a replica that is not the leader.
	ErrNotLeader = errors.New("replica: not the leader")
	// ErrOverwritten: another leader's entry was committed at the command's place in the log.
	ErrOverwritten = errors.New("replica: overwritten by another leader")
	// ErrWithdrawn: its waiter left before the command was proposed.
	ErrWithdrawn = errors.New("replica: withdrawn")
)

// Proposal is a command waiting for its place in the log.
type Proposal interface {
	// Command is what to replicate; its bytes are copied.
	Command() Command
	// Take claims the proposal; false when its waiter has withdrawn it, and it is not proposed.
	Take() bool
	// Release undoes Take for a proposal that was not proposed and stays in the queue.
	Release()
	// Withdrawn reports whether the waiter has left.
	Withdrawn() bool
	// Local is true when the command must be proposed by this replica or fail with ErrNotLeader.
	Local() bool
}

// Config says how a replica begins.
type Config struct {
	Group, ID      uint64
	ElectionTicks  int
	HeartbeatTicks int
	Storage        raft.Storage
	Applied        uint64 // index up to which the state machine holds the log
	Version        uint64 // index of the last change of the membership up to Applied
	EntryBytes     int    // commands are packed into entries of about this size
	InflightBytes  uint64 // of appends to one peer, and of uncommitted entries
	AppendsAhead   int    // appends of new entries handed out and not yet durable, at most
	// Lease is how long the leader may answer reads after the beginning of a round: at most
	// ElectionTicks-2 times the tick, less what the clocks of the members may differ in speed. 0 =
	// every read takes a round.
	Lease time.Duration
	// Begins is set in the life of a node in which the group has begun there: only then has no
	// earlier life heard of a leader, and the replica may vote at once.
	Begins bool
	// ReadSeed is where the ids of read rounds begin. It must differ between the lives of a
	// node: an answer to a round of the life before must not confirm a read of this one.
	ReadSeed uint64
	// Scratch is shared by the replicas that have one owner; nil = one of its own.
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
	// collecting is set during the call of raft's Ready.
	collecting bool
	// unsaved has a commit index that was not handed to the log yet; nil = there is none.
	unsaved *pb.HardState
	// last is the index of the last entry handed to the log.
	last uint64
	// terms has the terms of the entries up to last.
	terms history
	// ahead counts the appends of new entries that were handed out and not acknowledged.
	ahead int

	queue []Proposal // not proposed yet, in order
	// stalled is set while raft takes no more uncommitted bytes: the queue rests until an append
	// or an apply is acknowledged.
	stalled bool
	// held is set while the leader cannot be reached: the queue rests until the next tick, or leader.
	held   bool
	fresh  []*Batch // stepped since the last Ready: their positions show in the next one
	placed batches  // in the log, not committed yet
	// cutTicks counts the ticks for which batches have stood after the end of the log.
	cutTicks int

	members  members
	transfer transfer
	reads    reads
	stepped  int // messages since the last Ready
	deferred deferred
	busy     busy
	pace     pace
	acks     acks
	// silence is for how many ticks the replica gives no vote, except to a forced candidate.
	silence int
	refused bool // a pre-vote; see TickRemoved
	// forced is the last term in which this replica, as the leader, has forced an election.
	forced uint64
	empty  bool // nothing is durable in the log yet: see empty.go
	// told is the highest commit index in heartbeats of a term: its leader knows this replica to have the log up to there.
	told  position
	fault error
	// committed is what raft has handed out to be applied, and this replica has not, in order.
	committed []*Apply
	// compared are answers to a leader that leave with the next Ready: see answerCompared.
	compared []*pb.Message
	// out is the Ready under construction. It is a field so that Pending finds what is in it when
	// raft panics half way.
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
	silence := config.ElectionTicks
	if config.Begins {
		silence = 0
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
		silence: silence,
		config:  config,
		rn:      rn,
		role:    status.RaftState,
		term:    status.GetTerm(),
		commit:  status.GetCommit(),
		last:    last,
		terms:   readHistory(config.Storage, last),
		acks:    acks{stable: last, handed: position{config.Applied, appliedTerm}, applied: config.Applied},
		members: members{state: state, version: config.Version, logged: last},
		reads:   reads{next: config.ReadSeed},
		empty:   len(state.GetVoters()) == 0,
	}
	return r, nil
}

// Tick tells the replica that one tick of time has passed.
func (r *Replica) Tick() { r.tick(!r.empty) }

// TickHung is Tick for a replica whose disk hangs and that does not lead: an election, which it could not
// win, begins with a tick of raft's. It also serves while an election waits for slow disks. Its forwards and reads go on.
func (r *Replica) TickHung() { r.tick(false) }

func (r *Replica) tick(raft bool) {
	r.tickMembers()
	if raft {
		r.rn.Tick()
	}
	r.silence = max(0, r.silence-1)
	r.stalled, r.held = false, false
	r.pace.newest, r.reads.answering = 0, false // answers that take longer are not waited for
	r.Flush()
	r.reads.tick(r.config.ElectionTicks)
	r.tickTransfer()
	r.giveUpCut()
	r.forgetSilentLeader()
}

// forgetSilentLeader has the replica forget a leader that was silent for an election timeout. Raft forgets the leader only when the
// replica stands for election, and some replicas do not stand: a learner, an empty replica, a replica whose disk hangs, and a removed
// one. Their reads and commands would wait for the old leader, and a node that misses its removal would never ask about it.
//
// Raft also refuses to stand while a committed membership change is not applied here, but restarts its election timer. While it
// knows a leader, it refuses its vote for an election timeout after each restart. With the shortest timer it would never vote.
//
// The promise to the leader (lease.go) has ended by then: silence is 0.
func (r *Replica) forgetSilentLeader() {
	if r.silence == 0 && r.rn.BasicStatus().Lead != raft.None {
		_ = r.rn.ForgetLeader() // a leader ignores it
	}
}

// TickRemoved is Tick for a replica that is told to be no member any more. The time for which it refuses its vote passes,
// because a member that does not know of the removal yet may need that vote. If it still leads, raft counts on until it
// finds that no majority answers, and gives up a transfer of the leadership: a leader's ticks begin no election.
//
// It stands for election only after it has refused its vote to a member with a shorter log, and only while it has not
// applied its removal. Such a member needs that vote and gets it nowhere. Raft would have both stand for election, and
// whatever raft allows is safe. The new leader then commits the removal, applies it, and steps down. A replica that has
// applied its removal helps with a hint instead.
func (r *Replica) TickRemoved() {
	switch {
	case r.rn.BasicStatus().RaftState == raft.StateLeader:
		r.rn.Tick()
	case r.refused && isVoter(r.members.state, r.config.ID):
		_ = r.Campaign()
	}
	r.refused = false
	r.forgetSilentLeader() // raft counts by its own ticks for how long it remembers
	r.silence = max(0, r.silence-1)
	r.stalled, r.held = false, false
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
	r.reads.waiting, reads = part(r.reads.waiting, wanted)
	return reads
}

// Owes reports whether this replica has proposed commands that are not committed as far as it knows, or has a round of reads
// under way: what its own state machine has to answer soon.
func (r *Replica) Owes() bool { return len(r.fresh)+len(r.placed.list)+len(r.reads.current) > 0 }

// sweep parts what waits from what was withdrawn; it asks each element once, for its answer may
// change at any moment.
func sweep[T interface{ Withdrawn() bool }](list []T) (waiting, left []T) {
	return part(list, T.Withdrawn)
}

func part[T any](list []T, leaves func(T) bool) (waiting, left []T) {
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

// steppedMax is how many messages are taken before a Ready, unless they lead to none. The caller stops calling Ready
// while the disk hangs, which may last for hours, and raft would keep its answer to each message.
const steppedMax = 1 << 14

// Step takes a message of a peer that the transport has authenticated as from. A message that the
// gate refuses is dropped and the reason returned; the replica is unchanged.
func (r *Replica) Step(from uint64, m *pb.Message) error {
	if r.stepped >= steppedMax && r.rn.HasReady() {
		return nil // to raft the message is lost
	}
	r.stepped++
	if err := r.admit(from, m); err != nil {
		return err
	}
	m = r.takeTold(m)
	r.hear(m)
	r.takeAnswer(m)
	r.noteRound(m)
	if r.keepsSilent(m) || r.asksTooEarly(m) {
		return nil // raft does the same: in the first case when it knows of the leader, in the
		// second one when there are several voters
	}
	if r.tellsOnlyItsTerm(m) {
		return nil
	}
	if taken, err := r.comparesItself(m); taken {
		return err
	}
	if err := r.step(m); err != nil && !errors.Is(err, raft.ErrProposalDropped) &&
		!errors.Is(err, raft.ErrStepPeerNotFound) {
		return fmt.Errorf("replica: group %d: step %v of node %d: %w", r.config.Group, m.GetType(),
			lifeid.Member(from), err)
	}
	r.takeHint(m)
	return nil
}

// Ack takes back a response that came with an append or an apply, when what it responds to is done.
func (r *Replica) Ack(m *pb.Message) {
	if m.GetType() == pb.MsgHeartbeatResp { // from the replica itself, which raft never asks
		if pollID(m) == 0 {
			r.members.unkept-- // see keepCommit
		} else {
			r.takeAnswer(m)
		}
		return
	}
	// Responses come from the replica's own Ready. Raft ignores outdated ones, and those of a replica that has left the
	// group.
	_ = r.rn.Step(m)
	r.acks.note(m, r.rn.BasicStatus().GetTerm(), r.terms)
	r.stalled = false
	if done := m.GetEntries(); m.GetType() == pb.MsgStorageApplyResp && len(done) > 0 {
		e := done[len(done)-1]
		r.members.applied = position{e.GetIndex(), e.GetTerm()}
	}
	if m.GetType() == pb.MsgStorageAppendResp && m.GetSnapshot() != nil {
		r.empty = false
	}
}

// Appended says that an append with new entries is durable. It makes room for the next one. mono is as
// in Ready.
func (r *Replica) Appended(mono int64) {
	r.ahead--
	r.pace.append(mono)
}

// Applied says that all entries that Ack has taken back were applied and their commands answered, and when. mono is as
// in Ready.
func (r *Replica) Applied(mono int64) { r.pace.answer(r.members.applied.index, mono) }

// Answered says that the reads of a confirmed round were answered.
func (r *Replica) Answered() { r.reads.answering = false }

// Propose queues commands and takes the slice; the next Ready packs them, or hands them back to be
// forwarded.
func (r *Replica) Propose(proposals []Proposal) {
	if len(r.queue) == 0 {
		r.queue = proposals
		return
	}
	r.queue = append(r.queue, proposals...)
}

// Return takes forwarded commands back that were surely not sent. They keep their place at the head
// of the queue, so that commands of one origin stay in order, and rest until the next tick.
func (r *Replica) Return(unsent []Proposal) {
	r.queue = append(unsent, r.queue...)
	r.held = true
}

// Read queues reads. One round of ReadIndex serves all that wait for one.
func (r *Replica) Read(arrived []Read) { r.reads.arrived = append(r.reads.arrived, arrived...) }

// Unreachable says that messages to a peer were lost.
func (r *Replica) Unreachable(peer uint64) {
	r.rn.ReportUnreachable(peer)
	r.reads.lose(peer, r.config.ElectionTicks)
}

// SnapshotSent says how the transfer of a snapshot to a peer ended. Every MsgSnap among the
// effects must be answered by one call, or raft waits for ever (etcd issue 10225).
func (r *Replica) SnapshotSent(peer uint64, err error) {
	if err != nil {
		r.rn.ReportSnapshot(peer, raft.SnapshotFailure)
		return
	}
	r.rn.ReportSnapshot(peer, raft.SnapshotFinish)
}

// Campaign makes the replica stand for election at once. It is refused while the leader that was
// heard of last may hold a lease, and by an empty replica.
func (r *Replica) Campaign() error {
	if r.empty {
		return errEmpty
	}
	if r.silence > 0 {
		return errSilent
	}
	return r.rn.Campaign()
}

// Waits says what would only wait in a replica now, so that the caller may keep it until something
// else comes.
type Waits struct {
	Commands Wait
	Reads    Wait // those that need a round of their own
	// Acknowledgements, of appends, of applied entries none of which changes the membership, and of
	// answered reads, lead to nothing: they only move what the replica remembers.
	Appended, Applied, Answered bool
}

// Wait is what something waits for.
type Wait uint8

const (
	NoWait     Wait = iota
	ForLog          // an append to be durable, or a round of reads to be confirmed
	ForAnswers      // an acknowledgement of applied entries, or of answered reads
)

// Waits returns what would only wait now.
func (r *Replica) Waits() Waits {
	w := Waits{Appended: !r.awaitsAppended(), Applied: !r.awaitsApplied(),
		Answered: !r.reads.answering || len(r.reads.waiting) == 0}
	switch {
	case r.role != raft.StateLeader:
	case r.ahead >= r.config.AppendsAhead:
		w.Commands = ForLog
	case r.awaitsAnswers():
		w.Commands = ForAnswers
	}
	switch {
	case r.reads.open:
		w.Reads = ForLog
	case r.reads.answering:
		w.Reads = ForAnswers
	}
	return w
}

// HasReady reports whether Ready has anything to hand out.
func (r *Replica) HasReady() bool {
	return r.rn.HasReady() || len(r.reads.arrived) > 0 || r.roundMoves() ||
		r.queueMoves() || r.changeMoves() || len(r.out.Lost) > 0 ||
		len(r.out.Changes) > 0 || r.out.Transferred != nil || len(r.out.Messages) > 0 ||
		len(r.compared) > 0 || r.applies()
}

// Status of a replica; cheap.
type Status struct {
	Role      raft.StateType
	Term      uint64
	Leader    uint64 // 0 = not known
	Commit    uint64
	LastIndex uint64 // handed to the log
	Queued    int    // commands not proposed yet
	Version   uint64 // index of the last change of the membership handed out to be applied
	Learner   bool   // has no vote
	// Current: it leads and has applied an entry of its own term, and so whatever was committed before.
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

// LooksForChanges is for the storage, when raft asks it for entries. It reports whether raft only looks for membership
// changes, as it does before an election among the entries that are committed and not applied. All other requests come
// from a leader, or from Ready, which returns the entries to apply.
func (r *Replica) LooksForChanges() bool {
	return !r.collecting && r.rn.BasicStatus().RaftState != raft.StateLeader // r.Status may lag: it is that of the last Ready
}

// Reached returns how far a peer's log is known to be the same as the leader's. It reports false when this replica does not
// lead, or the peer is no member.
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

// reader is the leader that a round of ReadIndex can ask now. This replica itself can be asked when
// an entry of its own term is committed: before, it may not know how far the terms before it were
// (thesis section 6.4). raft minds that in every group but one of a single voter.
func (r *Replica) reader() uint64 {
	status := r.rn.BasicStatus()
	if status.Lead == r.config.ID && r.acks.handed.term != status.GetTerm() {
		return raft.None
	}
	return status.Lead
}

// roundMoves reports whether Ready would begin a round of ReadIndex.
func (r *Replica) roundMoves() bool { return r.reads.wanted() && r.reader() != raft.None }

// asksTooEarly reports whether a read of a peer comes before this replica can tell how far the log
// was committed; see reader. The peer asks again.
func (r *Replica) asksTooEarly(m *pb.Message) bool {
	state := r.members.state
	return m.GetType() == pb.MsgReadIndex && r.reader() == raft.None &&
		len(state.GetVoters()) == 1 && len(state.GetVotersOutgoing()) == 0
}

// tellsOnlyItsTerm reports whether m is what a peer answers to a message of an earlier term, and that term
// is no news. To the leader of an earlier term it says to stand down. One that has been elected again since
// would take its index, 0, for what the peer has, and send a snapshot to a peer that needs none.
func (r *Replica) tellsOnlyItsTerm(m *pb.Message) bool {
	return m.GetType() == pb.MsgAppResp && !m.GetReject() && m.GetIndex() == 0 && m.GetTerm() <= r.term
}

// readID makes the context of a read round.
func readID(id uint64) []byte { return binary.LittleEndian.AppendUint64(nil, id) }
