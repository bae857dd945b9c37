package replica

import (
	"errors"
	"math"
	"slices"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
)

// Ready has the effects that the caller must carry out. Each field goes to one stage (network, log writer, apply
// stage), and each stage handles its work in order. The stages need not wait for each other, except as the fields
// say.
type Ready struct {
	// Messages go to peers at once: nothing in them depends on what this Ready appends.
	Messages []*pb.Message
	// Append is to be persisted; nil when there is nothing.
	Append *Append
	// Apply is to be applied in order; nil when there is nothing.
	Apply *Apply
	// Reads may run when the state machine has applied their index.
	Reads []ReadRound
	// Forward are commands that the leader must be asked to propose.
	Forward []Proposal
	// Lost are commands that ended without being applied here.
	Lost []Lost
	// Changes are membership changes that ended without being applied here.
	Changes []ChangeResult
	// Transferred says how a leadership transfer ended; nil when none did.
	Transferred *TransferResult
	// Changed is set if the leader, the role or the term has changed; see Status.
	Changed bool
}

// Append is what the log must persist, in one atomic step. If Sync is set, all of it must be durable before any of
// Responses is delivered. Otherwise it has only Responses, which are delivered after those of earlier Appends.
type Append struct {
	Entries   []*pb.Entry
	State     *pb.HardState // nil = term and vote are unchanged
	Snapshot  *pb.Snapshot  // nil = none; else it replaces the log, and Entries follow it
	Sync      bool
	Responses []*pb.Message // to the replica itself (Ack) and to peers
}

// Apply is a run of committed entries for the state machine.
type Apply struct {
	Entries []*pb.Entry
	// Batches[i] has the commands that this replica proposed in Entries[i], or nil. The slice is nil if it proposed
	// none of the entries.
	Batches []*Batch
	// Members is the membership after each of the entries that changed it.
	Members []Membership
	Done    []*pb.Message // given back through Ack when the entries are applied
	// Shared is the index up to which no member needs entries from this replica any more. On the leader it is the
	// last index that every member is known to have; on other replicas it is the highest possible index.
	Shared uint64
}

// Lost has commands that ended without being applied here, and the reason.
type Lost struct {
	Proposals []Proposal
	Err       error
	// Unknown is set when they may be committed and applied nevertheless.
	Unknown bool
}

// Proposal is a command that waits to be proposed.
type Proposal interface {
	// Command returns the command to replicate. The replica copies its bytes.
	Command() Command
	// Claim claims the proposal. It returns false if the caller has withdrawn it; then it is not proposed.
	Claim() bool
	// Unclaim undoes Claim for a proposal that was not proposed and stays in the queue.
	Unclaim()
	// Withdrawn reports whether the caller has stopped waiting.
	Withdrawn() bool
	// MustNotForward is true when the command must be proposed by this replica or fail with ErrNotLeader.
	MustNotForward() bool
}

// Propose queues commands and takes ownership of the slice. The next Ready packs them into entries, or returns them
// to be forwarded.
func (r *Replica) Propose(proposals []Proposal) {
	if len(r.queue) == 0 {
		r.queue = proposals
		return
	}
	r.queue = append(r.queue, proposals...)
}

// HasReady reports whether Ready has anything to hand out.
func (r *Replica) HasReady() bool {
	return r.rn.HasReady() || len(r.reads.arrived) > 0 || r.canStartRound() ||
		r.canDrainQueue() || r.canAdvanceChange() || len(r.out.Lost) > 0 ||
		len(r.out.Changes) > 0 || r.out.Transferred != nil || len(r.out.Messages) > 0 ||
		len(r.compared) > 0 || r.canApply()
}

// Ready proposes the queued commands and returns the effects. clock is the time for new entries, in ns since 1970.
// mono measures the age of read rounds, in ns; it must never go back or stand still. The caller reads both clocks
// after its last call of Read, and calls no other method between HasReady and Ready.
func (r *Replica) Ready(clock, mono int64) Ready {
	out := &r.out
	r.stepped = 0
	r.proposeChange()
	r.propose(clock, out)
	r.routeReads(mono, out)
	if r.canStartRound() {
		r.rn.ReadIndex(readID(r.reads.start(r.readLeader(), r.term, mono)))
	}
	if r.rn.HasReady() {
		r.handleRaftReady(mono, out)
	}
	r.respondToOwnPoll(out)
	r.sendComparisonResponses(out)
	r.piggybackCommit(out)
	r.checkTransferEnd()
	if r.canApply() {
		out.Apply = r.committed[0]
		r.committed = slices.Delete(r.committed, 0, 1)
	}
	done := r.out
	r.out = Ready{}
	return done
}

// canDrainQueue reports whether Ready would do something with the queued commands. These are all the reasons why an
// admitted command waits before it is proposed or forwarded:
//
//   - No leader is known. The command waits for one.
//   - forwardFailed: the leader misses its beats, or the frame could not be sent. The command waits for the next tick
//     or a new leader.
//   - uncommittedFull: raft is at its limit of uncommitted bytes. The command waits for an acknowledgement or a tick.
//     A new leader sets it too, when the next command is a system command and no entry of its term is applied yet
//     (Config.ReviseSystem). The commands after that one could not be answered before then anyway.
//   - delayed: Config.Admit has made the next command wait for an acknowledgement or a tick.
//
// and on the leader:
//
//   - AppendsAhead appends are not durable yet. The command waits for the log writer.
//   - The commands of the previous entry are not answered yet, and their clients may soon send more (pace.go).
//   - A leadership transfer is running.
//   - A membership change is paused until the commands before it are applied (members.go).
//
// Waits reports the leader's first two reasons in advance, so that the caller can leave commands in its inbox. The
// caller also stops calling Ready while the log writer has no room; see Redirect.
func (r *Replica) canDrainQueue() bool {
	if len(r.queue) == 0 || r.uncommittedFull || r.delayed || r.forwardFailed {
		return false
	}
	status := r.rn.BasicStatus()
	if status.RaftState == raft.StateLeader {
		return r.unsyncedAppends < r.config.AppendsAhead && !r.awaitsResponses() && status.LeadTransferee == raft.None &&
			!r.members.paused
	}
	return status.Lead != raft.None
}

// propose packs the queued commands into entries on the leader, and forwards them on a follower. Without a leader
// they stay queued until there is one or their callers withdraw them.
func (r *Replica) propose(now int64, out *Ready) {
	if !r.canDrainQueue() {
		return
	}
	if r.rn.BasicStatus().RaftState != raft.StateLeader {
		r.forward(out)
		return
	}
	entries, packed := r.pack(now, out)
	if len(entries) == 0 {
		return
	}
	if err := r.stepCommands(entries, packed); err != nil {
		r.handleRejectedProposal(packed, err, out)
	}
}

// forward moves the queued commands to out.Forward. Commands that were forwarded once already fail with ErrNotLeader.
func (r *Replica) forward(out *Ready) {
	var refused []Proposal
	for _, p := range r.queue {
		if p.MustNotForward() {
			refused = append(refused, p)
		} else {
			out.Forward = append(out.Forward, p)
		}
	}
	if refused != nil {
		out.Lost = append(out.Lost, Lost{Proposals: refused, Err: ErrNotLeader})
	}
	r.queue = nil
}

// stepCommands proposes entries. It adds the batches to fresh first, so that Pending finds them if raft panics.
func (r *Replica) stepCommands(entries []*pb.Entry, packed []*Batch) error {
	before := len(r.proposed)
	r.proposed = append(r.proposed, packed...)
	err := r.rn.Step(r.proposal(entries))
	if err != nil {
		r.proposed = r.proposed[:before]
	}
	return err
}

func (r *Replica) proposal(entries []*pb.Entry) *pb.Message {
	return &pb.Message{Type: pb.MsgProp.Enum(), From: new(r.config.ID), To: new(r.config.ID),
		Entries: entries}
}

// maxEntriesPerProposal bounds the entries of one proposal, and so how long a turn can take.
const maxEntriesPerProposal = 16

// pack builds entries of at most EntryBytes from the queue, a bounded number at a time.
func (r *Replica) pack(now int64, out *Ready) (entries []*pb.Entry, packed []*Batch) {
	r.config.Scratch.reset()
	for len(r.queue) > 0 && len(entries) < maxEntriesPerProposal && !r.uncommittedFull && !r.delayed {
		if batch, data := r.packOne(now, r.last+uint64(len(entries))+1, out); batch != nil {
			entries = append(entries, &pb.Entry{Data: data})
			packed = append(packed, batch)
		}
	}
	if len(r.queue) == 0 {
		r.queue = nil // the batches own the queue's array now
	}
	return entries, packed
}

// packOne packs as many queued commands as fit into one entry, which is expected at index. It skips withdrawn commands, and
// returns nil if it has packed none.
func (r *Replica) packOne(now int64, index uint64, out *Ready) (*Batch, []byte) {
	payload := r.config.Scratch
	var withdrawn []Proposal
	queue, limit := r.queue, r.config.EntryBytes
	taken, kept, size := 0, 0, 0
	for ; taken < len(queue); taken++ {
		command := queue[taken].Command()
		need := command.Size()
		if kept > 0 && size+need > limit {
			break
		}
		isRevised := command.System && r.config.ReviseSystem != nil
		if isRevised && r.members.applied.term != r.rn.BasicStatus().GetTerm() {
			r.uncommittedFull = true
			break
		}
		if !queue[taken].Claim() {
			withdrawn = append(withdrawn, queue[taken])
			continue
		}
		if r.config.Admit != nil {
			mustWait, err := r.config.Admit(queue[taken])
			if err != nil {
				out.Lost = append(out.Lost, Lost{Proposals: []Proposal{queue[taken]}, Err: err})
				continue
			}
			if mustWait {
				queue[taken].Unclaim()
				r.delayed = true
				break
			}
		}
		if isRevised {
			command.Data = r.config.ReviseSystem(command.Data, index)
		}
		if kept == 0 {
			payload.startEntry(now)
		}
		payload.add(command)
		size += need
		if kept < taken { // avoid the write barrier when nothing moves
			queue[kept] = queue[taken]
		}
		kept++
	}
	r.queue = queue[taken:]
	if withdrawn != nil {
		out.Lost = append(out.Lost, Lost{Proposals: withdrawn, Err: ErrWithdrawn})
	}
	if kept == 0 {
		return nil, nil
	}
	clear(queue[kept:taken])
	return &Batch{Proposals: queue[:kept:kept]}, payload.finish(kept)
}

// collect sorts raft's Ready into out.
func (r *Replica) handleRaftReady(mono int64, out *Ready) {
	r.inRaftReady = true
	rd := r.rn.Ready()
	r.inRaftReady = false
	r.assignIndexes(rd.Entries, mono)
	r.updateState(rd, out)
	var late []*pb.Message
	toPeers := rd.Messages[:0] // raft no longer uses the slice
	changes := false
	for _, m := range rd.Messages {
		switch m.GetTo() {
		case raft.LocalAppendThread:
			out.Append = r.buildAppend(m, rd)
		case raft.LocalApplyThread:
			changes = r.queueCommitted(m)
		default:
			switch m.GetType() {
			case pb.MsgTimeoutNow:
				r.forcedTerm = m.GetTerm()
			case pb.MsgSnap:
				m.Context = r.terms.encode()
			case pb.MsgPreVote:
				r.addHint(m)
			}
			// Raft forwards a ReadIndex that reached the wrong node under the original sender's id. The receiver
			// would refuse that, so drop it; the sender asks again.
			if m.GetFrom() != r.config.ID {
				continue
			}
			if r.tryDefer(m) {
				continue
			}
			if mustBeDurable(m) {
				late = append(late, m)
			} else {
				toPeers = append(toPeers, m)
			}
		}
	}
	sendAfterSync(late, out)
	clear(rd.Messages[len(toPeers):])
	if out.Messages == nil {
		out.Messages = toPeers
	} else {
		out.Messages = append(out.Messages, toPeers...)
	}
	if changes {
		r.syncCommit(out)
	}
	for _, state := range rd.ReadStates {
		if round, ok := r.reads.confirm(state); ok && len(round.Reads) > 0 {
			out.Reads = append(out.Reads, round)
		}
	}
}

// place records new entries, and gives the fresh batches their index and term. No event comes between proposing and
// this Ready, so the last entries are exactly those of the fresh batches.
func (r *Replica) assignIndexes(entries []*pb.Entry, mono int64) {
	if len(entries) > 0 {
		r.last = entries[len(entries)-1].GetIndex()
		r.terms.append(entries)
	}
	if len(r.proposed) == 0 {
		return
	}
	own := entries[len(entries)-len(r.proposed):]
	for i, b := range r.proposed {
		b.Index, b.Term = own[i].GetIndex(), own[i].GetTerm()
		r.uncommitted.add(b)
		if b.change == nil {
			r.pace.onPacked(b.Index, mono)
		}
	}
	r.proposed = nil
	if len(r.queue) > 0 { // more commands wait than one proposal takes: see pace
		r.pace.newest = 0
	}
}

// observe notes what raft says about leader, role, term and commit index.
func (r *Replica) updateState(rd raft.Ready, out *Ready) {
	before := [3]uint64{r.lead, uint64(r.role), r.term}
	if rd.SoftState != nil {
		if rd.SoftState.Lead != r.lead {
			r.forwardFailed = false // try the new leader at once
		}
		r.lead, r.role = rd.SoftState.Lead, rd.SoftState.RaftState
		r.reads.observe(r.lead)
	}
	if rd.HardState != nil {
		r.term, r.commit = rd.GetTerm(), rd.GetCommit()
	}
	if before != [3]uint64{r.lead, uint64(r.role), r.term} {
		out.Changed = true
		r.pace.newest, r.pace.watched = 0, 0
	}
}

func (r *Replica) buildAppend(m *pb.Message, rd raft.Ready) *Append {
	a := &Append{
		Entries:   m.GetEntries(),
		State:     rd.HardState,
		Responses: m.GetResponses(),
		Sync:      rd.MustSync,
	}
	if !raft.IsEmptySnap(m.GetSnapshot()) {
		a.Snapshot, a.Sync = m.GetSnapshot(), true
		index, term := a.Snapshot.GetMetadata().GetIndex(), a.Snapshot.GetMetadata().GetTerm()
		r.last, r.terms = max(index, lastIndexOf(a.Entries)), history{{index, term}}
		r.terms.append(a.Entries)
		r.acks.handed = position{index, term}
		r.acks.stable = min(r.acks.stable, index-1) // until the snapshot is durable too
		r.failBatches(r.uncommitted.upTo(index), true,
			errors.New("replica: a snapshot took the place of the log"))
		r.members.state = a.Snapshot.GetMetadata().GetConfState()
		r.members.logged = index
		r.members.version = versionUnknown
		r.reads.revoke()
	}
	for _, m := range a.Responses {
		r.addHint(m)
	}
	r.rejectedPreVote = r.rejectedPreVote || slices.ContainsFunc(a.Responses, func(m *pb.Message) bool {
		return m.GetType() == pb.MsgPreVoteResp && m.GetReject()
	})
	r.members.trackLastChange(a.Entries)
	r.acks.handOutAppend(a.Entries)
	if len(a.Entries) > 0 {
		r.unsyncedAppends++
	}
	return a
}

// lastIndexOf returns the index of the last entry, 0 when there is none.
func lastIndexOf(entries []*pb.Entry) uint64 {
	if len(entries) == 0 {
		return 0
	}
	return entries[len(entries)-1].GetIndex()
}

// apply queues committed entries for the apply stage, and reports whether they change the membership. A change takes
// effect in raft here, on the goroutine that owns the RawNode and before any of the entries is acknowledged as
// applied. The apply stage gets the resulting membership with the entries, so that a snapshot records the membership
// at its own index.
func (r *Replica) queueCommitted(m *pb.Message) (changes bool) {
	a := &Apply{Entries: m.GetEntries(), Done: m.GetResponses(), Shared: r.shared()}
	r.committed = append(r.committed, a)
	r.acks.handOutApply(a.Entries)
	for i, e := range a.Entries {
		batch, lost := r.uncommitted.resolve(e.GetIndex(), e.GetTerm())
		r.failBatches(lost, false, ErrOverwritten)
		if e.GetType() != pb.EntryNormal {
			r.handOutChange(e, batch, a)
			continue
		}
		if batch != nil {
			if a.Batches == nil {
				a.Batches = make([]*Batch, len(a.Entries))
			}
			a.Batches[i] = batch
		}
	}
	return len(a.Members) > 0
}

// canApply reports whether Ready would hand out something to be applied; see syncCommit.
func (r *Replica) canApply() bool { return len(r.committed) > 0 && r.members.unsyncedChanges == 0 }

// shared computes Apply.Shared.
func (r *Replica) shared() uint64 {
	index := uint64(math.MaxUint64)
	if r.role == raft.StateLeader {
		r.rn.WithProgress(func(_ uint64, _ raft.ProgressType, p tracker.Progress) {
			index = min(index, p.Match)
		})
	}
	return index
}

// Waits says which input the replica could not act on now. The caller may keep such input until another event
// arrives, and save a wake-up.
type Waits struct {
	Commands Wait
	Reads    Wait // for reads that need a new round
	// These are true if the acknowledgement would only update the replica's bookkeeping: of an append, of applied
	// entries without a membership change, and of answered reads.
	Appended, Applied, ReadsServed bool
}

// Wait is the event that commands or reads would wait for.
type Wait uint8

const (
	NoWait       Wait = iota
	ForLog            // an append to be durable, or a round of reads to be confirmed
	ForResponses      // an acknowledgement of applied entries, or of answered reads
)

// Waits returns which input the replica could not act on now.
func (r *Replica) Waits() Waits {
	w := Waits{Appended: !r.awaitsAppended(), Applied: !r.awaitsApplied(),
		ReadsServed: !r.reads.answering || len(r.reads.waiting) == 0}
	switch {
	case r.role != raft.StateLeader:
	case r.unsyncedAppends >= r.config.AppendsAhead:
		w.Commands = ForLog
	case r.awaitsResponses():
		w.Commands = ForResponses
	}
	switch {
	case r.reads.open:
		w.Reads = ForLog
	case r.reads.answering:
		w.Reads = ForResponses
	}
	return w
}

// Requeue puts commands back that were to be forwarded and were certainly not sent. They go to the head of the queue,
// so that the commands of one client stay in order, and wait for the next tick or a new leader.
func (r *Replica) Requeue(unsent []Proposal) {
	r.queue = append(unsent, r.queue...)
	r.forwardFailed = true
}

// handleRejectedProposal handles a proposal that raft has refused as a whole. If raft is at its limit of uncommitted bytes, the
// commands return to the head of the queue. After any other error they fail as not applied.
func (r *Replica) handleRejectedProposal(packed []*Batch, err error, out *Ready) {
	var taken []Proposal
	for _, b := range packed {
		taken = append(taken, b.Proposals...)
	}
	if !errors.Is(err, raft.ErrProposalDropped) {
		out.Lost = append(out.Lost, Lost{Proposals: taken, Err: err})
		return
	}
	for _, p := range taken {
		p.Unclaim()
	}
	r.queue = append(taken, r.queue...)
	r.uncommittedFull = true
}

// Redirect returns the leader, and the commands that Ready would forward to it or fail. It does nothing on the
// leader. It is for a caller that cannot take a whole Ready now.
func (r *Replica) Redirect() (out Ready, leader uint64) {
	if status := r.rn.BasicStatus(); status.RaftState != raft.StateLeader && r.canDrainQueue() {
		r.forward(&out)
		leader = status.Lead
	}
	return out, leader
}
