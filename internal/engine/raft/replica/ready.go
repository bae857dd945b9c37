package replica

import (
	"errors"
	"math"
	"slices"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
)

// Ready is the work that the caller must perform, like raft.Ready. Each field goes to one stage (network, log
// writer or apply stage), and each stage processes its work in order. The stages run concurrently unless a field
// says otherwise.
type Ready struct {
	// Messages can be sent to peers immediately. They do not depend on Append being durable.
	Messages []*pb.Message
	// Append is the work for the log writer, or nil.
	Append *Append
	// Apply is the work for the apply stage, or nil.
	Apply *Apply
	// Reads can be served once the state machine has applied their read index.
	Reads []ReadRound
	// Forward lists the commands that the caller must forward to the leader.
	Forward []Proposal
	// FailedCommands lists the commands that the caller must fail.
	FailedCommands []FailedCommands
	// FailedConfChanges lists the membership changes that the caller must fail.
	FailedConfChanges []ChangeResult
	// Transferred is the result of a finished leadership transfer, or nil.
	Transferred *TransferResult
	// StatusChanged is set if the leader, the role or the term has changed; see Status.
	StatusChanged bool
}

// Append is an update that the log must persist atomically.
type Append struct {
	Entries []*pb.Entry
	// State is the HardState to persist, or nil if there is no change to persist.
	State *pb.HardState
	// Snapshot, if not nil, replaces the log. Entries follow the snapshot.
	Snapshot *pb.Snapshot
	// Sync is set if the update must be fsynced before Responses are delivered. Otherwise nothing is written, because at most the
	// commit index has changed, and Responses are delivered after those of all earlier Appends.
	Sync bool
	// Responses are addressed to peers or to this replica. The caller passes the local ones to Replica.Ack.
	Responses []*pb.Message
}

// Apply is a sequence of consecutive committed entries for the state machine.
type Apply struct {
	Entries []*pb.Entry
	// Batches[i] holds the proposals in Entries[i], or nil if this replica did not propose that entry. Batches is nil
	// if this replica proposed none of the entries.
	Batches []*Batch
	// Members holds the resulting membership for each configuration change in Entries.
	Members []Membership
	// Done holds the messages that the caller passes to Replica.Ack after applying the entries.
	Done []*pb.Message
	// MinMatch is the highest index that this replica no longer needs to send to any peer. It is the lowest match index
	// on the leader, and math.MaxUint64 on other replicas.
	MinMatch uint64
}

// FailedCommands is a set of proposals that failed with the same error.
type FailedCommands struct {
	Proposals []Proposal
	Err       error
	// Unknown is set if the outcome is ambiguous: the commands may still be committed and applied.
	Unknown bool
}

// Proposal is a command waiting to be proposed.
type Proposal interface {
	// Command returns the command to replicate. The replica copies its bytes.
	Command() Command
	// Claim marks the proposal as in flight. It returns false if the caller has already canceled the proposal, which is
	// then not proposed.
	Claim() bool
	// Unclaim undoes Claim for a proposal that was not proposed and stays in the queue.
	Unclaim()
	// Withdrawn reports whether the caller has canceled the proposal.
	Withdrawn() bool
	// MustNotForward is true when the command must be proposed by this replica or fail with ErrNotLeader.
	MustNotForward() bool
}

// Propose queues commands and takes ownership of the slice. The next Ready packs them into entries, or returns them
// to be forwarded.
func (r *Replica) Propose(proposals []Proposal) { r.queue = extend(r.queue, proposals) }

// HasReady reports whether Ready has work to return.
func (r *Replica) HasReady() bool {
	return r.rn.HasReady() || len(r.reads.arrived) > 0 || r.canStartRound() ||
		r.canDrainQueue() || r.canAdvanceChange() || len(r.out.FailedCommands) > 0 ||
		len(r.out.FailedConfChanges) > 0 || r.out.Transferred != nil || len(r.out.Messages) > 0 ||
		len(r.compared) > 0 || r.canApply()
}

// Ready proposes the queued commands and returns the pending work.
//
// timestamp is the time for new entries, in Unix nanoseconds. elapsed is a monotonic time in nanoseconds, used to
// expire leases; it must come from a clock that never pauses. The caller must read both clocks after its last call
// to Read, and must call no other method between HasReady and Ready.
func (r *Replica) Ready(timestamp, elapsed int64) Ready {
	out := &r.out
	r.stepped = 0
	r.skipUsedTerms(timestamp)

	// Pass the queued membership change, commands and reads to raft.
	r.proposeChange()
	r.propose(timestamp, out)
	r.scheduleReads(elapsed, out)
	if r.canStartRound() {
		r.rn.ReadIndex(readID(r.reads.start(r.readLeader(), r.term, elapsed)))
	}

	// Collect raft's output, and add the messages that this package generates.
	if r.rn.HasReady() {
		r.handleRaftReady(elapsed, out)
	}
	r.respondToOwnPoll(out)        // only during the liveness check before a membership change
	r.sendComparisonResponses(out) // only while this log is being compared with a new leader's
	r.saveCommitWithNextSync(out)
	r.checkTransferEnd()
	if r.canApply() {
		out.Apply = r.committed[0]
		r.committed = slices.Delete(r.committed, 0, 1)
	}
	done := r.out
	r.out = Ready{}
	return done
}

// canDrainQueue reports whether Ready can propose or forward the queued commands. This is the complete list of
// reasons why a command stays queued.
//
// On a follower or candidate:
//
//   - There is no known leader.
//   - Forwarding failed (forwardFailed).
//
// On the leader:
//
//   - Raft has reached its limit of uncommitted bytes (uncommittedFull).
//   - The next command must wait, because of Config.ReserveMemory or a Preparer (delayed).
//   - Config.AppendsAhead appends are already waiting for an fsync.
//   - Waiting for the previous entry to be applied, or for its clients, is likely to produce a larger batch (see pace).
//   - The caller holds the commands (HoldCommands).
//   - A leadership transfer is in progress.
//   - A membership change has paused proposals until all earlier entries are applied.
//
// Commands also stay queued while the log writer is backlogged, because the caller then stops calling Ready; see
// TakeForwards.
func (r *Replica) canDrainQueue() bool {
	if len(r.queue) == 0 || r.uncommittedFull || r.delayed || r.forwardFailed {
		return false
	}
	status := r.rn.BasicStatus()
	if status.RaftState != raft.StateLeader {
		return status.Lead != raft.None
	}
	isThrottled := r.unsyncedAppends >= r.config.AppendsAhead || r.IsPaced() || r.pace.gather.holds || r.busy.holds
	return !isThrottled && status.LeadTransferee == raft.None && !r.members.paused
}

// propose packs the queued commands into entries on the leader, and forwards them on a follower. If there is no
// leader, the commands stay queued until a leader is elected or they are canceled.
func (r *Replica) propose(now int64, out *Ready) {
	if !r.canDrainQueue() {
		return
	}
	status := r.rn.BasicStatus()
	if status.RaftState != raft.StateLeader {
		r.forward(out)
		return
	}
	entries, packed := r.pack(now, status.GetTerm(), out)
	if len(entries) == 0 {
		return
	}
	if err := r.stepCommands(entries, packed); err != nil {
		r.handleRejectedProposal(packed, err, out)
	}
}

// forward moves the queued commands to out.Forward. A command is forwarded at most once, so commands received from
// another node fail with ErrNotLeader.
func (r *Replica) forward(out *Ready) {
	var rejected []Proposal
	for _, p := range r.queue {
		if p.MustNotForward() {
			rejected = append(rejected, p)
		} else {
			out.Forward = append(out.Forward, p)
		}
	}
	if rejected != nil {
		out.FailedCommands = append(out.FailedCommands, FailedCommands{Proposals: rejected, Err: ErrNotLeader})
	}
	r.queue = nil
}

// stepCommands proposes entries to raft. It records the batches first, so that the caller can still fail their
// commands (see Pending) if raft panics.
func (r *Replica) stepCommands(entries []*pb.Entry, packed []*Batch) error {
	before := len(r.proposed)
	r.proposed = extend(r.proposed, packed)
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

// maxEntriesPerProposal limits the entries in one MsgProp, and therefore the duration of an event loop iteration.
const maxEntriesPerProposal = 16

// pack drains the queue into up to maxEntriesPerProposal entries. packed[i] holds the proposals in entries[i].
func (r *Replica) pack(now int64, term uint64, out *Ready) (entries []*pb.Entry, packed []*Batch) {
	r.config.Scratch.reset()
	for len(r.queue) > 0 && len(entries) < maxEntriesPerProposal && !r.uncommittedFull && !r.delayed {
		batch, data := r.packOne(now, term, out)
		if batch != nil {
			entries = append(entries, &pb.Entry{Data: data})
			packed = append(packed, batch)
		}
	}
	if len(r.queue) == 0 {
		r.queue = nil // the batches own the queue's array now
	}
	return entries, packed
}

// packOne encodes as many queued commands as fit into one entry.
// packOne fails canceled and rejected commands, and returns nil if it packed no command.
func (r *Replica) packOne(now int64, term uint64, out *Ready) (*Batch, []byte) {
	payload := r.config.Scratch
	var withdrawn []Proposal
	queue, limit := r.queue, r.config.EntryBytes
	hasAppliedEarlierTerms := r.members.applied.term == term
	// The queue is filtered in place: queue[:consumed] has been processed, and queue[:accepted] is in the entry.
	consumed, accepted, size := 0, 0, 0
	for ; consumed < len(queue); consumed++ {
		command := queue[consumed].Command()
		var preparer Preparer
		if command.System || command.Session != 0 || command.Key != nil {
			preparer, _ = queue[consumed].(Preparer)
		}
		if !hasAppliedEarlierTerms && preparer != nil {
			// The commands behind this one could not complete before the entries of earlier terms are applied anyway.
			r.delayed = true
			break
		}
		if preparer != nil {
			command = preparer.Prepare(command)
		}
		need := command.Size()
		if accepted > 0 && size+need > limit {
			break
		}
		if !queue[consumed].Claim() {
			withdrawn = append(withdrawn, queue[consumed])
			continue
		}
		if r.config.ReserveMemory != nil {
			mustWait, err := r.config.ReserveMemory(queue[consumed])
			if err != nil {
				out.FailedCommands = append(out.FailedCommands, FailedCommands{Proposals: []Proposal{queue[consumed]}, Err: err})
				continue
			}
			if mustWait {
				queue[consumed].Unclaim()
				r.delayed = true
				break
			}
		}
		if accepted == 0 {
			payload.startEntry(now)
		}
		payload.add(command)
		size += need
		if accepted < consumed { // skip the self-assignment, which would cost a GC write barrier
			queue[accepted] = queue[consumed]
		}
		accepted++
	}
	r.queue = queue[consumed:]
	if withdrawn != nil {
		out.FailedCommands = append(out.FailedCommands, FailedCommands{Proposals: withdrawn, Err: ErrWithdrawn})
	}
	if accepted == 0 {
		return nil, nil
	}
	clear(queue[accepted:consumed])
	return &Batch{Proposals: queue[:accepted:accepted]}, payload.finish(accepted)
}

// handleRaftReady takes raft's Ready and routes its messages to the log writer, the apply stage and the network.
func (r *Replica) handleRaftReady(elapsed int64, out *Ready) {
	r.inRaftReady = true
	rd := r.rn.Ready()
	r.inRaftReady = false
	r.assignIndexes(rd.Entries, elapsed)
	r.updateState(rd, out)
	var afterSync []*pb.Message
	toPeers := rd.Messages[:0] // raft no longer uses the slice
	hasConfChange := false
	for _, m := range rd.Messages {
		switch m.GetTo() {
		case raft.LocalAppendThread:
			out.Append = r.buildAppend(m, rd)
		case raft.LocalApplyThread:
			hasConfChange = r.queueCommitted(m, elapsed)
		default:
			switch m.GetType() {
			case pb.MsgTimeoutNow:
				r.forcedTerm = m.GetTerm() // disables lease reads for the rest of the term
			case pb.MsgHeartbeat:
				r.waivePromise(m)
			case pb.MsgHeartbeatResp:
				r.attachBacklog(m)
			case pb.MsgSnap:
				m.Context = r.terms.encode() // lets the follower check for diverged logs
			case pb.MsgPreVote:
				r.attachCommittedPosition(m) // attaches the index and term of a committed entry
			}
			// Raft forwards a MsgReadIndex that reached a non-leader without changing From. The receiver would reject the
			// mismatched sender, so drop the message. The original sender retries.
			if m.GetFrom() != r.config.ID {
				continue
			}
			if r.isRedundantHeartbeat(m) {
				continue
			}
			// Delay messages that a later message is likely to supersede, such as commit index updates.
			isDeferred := r.tryDefer(m)
			if isDeferred {
				continue
			}
			if mustBeDurable(m) {
				afterSync = append(afterSync, m)
			} else {
				toPeers = append(toPeers, m)
			}
		}
	}
	sendAfterSync(afterSync, out)
	clear(rd.Messages[len(toPeers):])
	if out.Messages == nil {
		out.Messages = toPeers
	} else {
		out.Messages = append(out.Messages, toPeers...)
	}
	if hasConfChange {
		r.syncCommit(out)
	}
	for _, state := range rd.ReadStates {
		round, ok := r.reads.confirm(state, elapsed)
		if ok && len(round.Reads) > 0 {
			out.Reads = append(out.Reads, round)
		}
	}
}

// assignIndexes records the new end of the log, and sets the index and term of each batch in r.proposed. Raft has
// processed no message since those batches were proposed, so they correspond to the last entries.
func (r *Replica) assignIndexes(entries []*pb.Entry, elapsed int64) {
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
			r.pace.onPacked(b.Index, elapsed)
		}
	}
	r.proposed = nil
	if len(r.queue) > 0 { // there is a backlog, so do not delay the next entry
		r.pace.awaitedIndex = 0
	}
}

// updateState copies the leader, role, term and commit index from raft's Ready.
func (r *Replica) updateState(rd raft.Ready, out *Ready) {
	prevLead, prevRole, prevTerm := r.lead, r.role, r.term
	if rd.SoftState != nil {
		if rd.SoftState.Lead != r.lead {
			r.forwardFailed = false // retry with the new leader immediately
		}
		r.lead, r.role = rd.SoftState.Lead, rd.SoftState.RaftState
		r.reads.observe(r.lead)
	}
	if rd.HardState != nil {
		r.term, r.commit = rd.GetTerm(), rd.GetCommit()
	}
	if r.lead != prevLead || r.role != prevRole || r.term != prevTerm {
		out.StatusChanged = true
		r.pace.awaitedIndex, r.pace.sampled, r.pace.gather = 0, 0, gather{}
		r.watched.followers = nil
	}
}

// buildAppend converts raft's MsgStorageAppend into an Append for the log writer.
func (r *Replica) buildAppend(m *pb.Message, rd raft.Ready) *Append {
	a := &Append{
		Entries:   m.GetEntries(),
		State:     rd.HardState,
		Responses: m.GetResponses(),
		Sync:      rd.MustSync,
	}
	if !raft.IsEmptySnap(m.GetSnapshot()) {
		a.Snapshot, a.Sync = m.GetSnapshot(), true
		r.resetToSnapshot(a.Snapshot.GetMetadata(), a.Entries)
	}
	r.omitRepeatedAck(a)
	for _, m := range a.Responses {
		r.attachCommittedPosition(m)
		r.markIfWatched(m)
		r.attachBacklog(m)
	}
	r.rejectedPreVote = r.rejectedPreVote || slices.ContainsFunc(a.Responses, func(m *pb.Message) bool {
		return m.GetType() == pb.MsgPreVoteResp && m.GetReject()
	})
	r.members.trackLastChange(a.Entries)
	r.acks.onAppend(a.Entries)
	if len(a.Entries) > 0 {
		r.unsyncedAppends++
	}
	return a
}

// resetToSnapshot updates the replica after raft has accepted a snapshot from the leader. The snapshot and the
// entries that follow it replace the log.
func (r *Replica) resetToSnapshot(meta *pb.SnapshotMetadata, entries []*pb.Entry) {
	index, term := meta.GetIndex(), meta.GetTerm()
	r.last, r.terms = max(index, lastIndexOf(entries)), history{{index, term}}
	r.terms.append(entries)
	r.acks.queuedForApply = position{index, term}
	r.acks.stable = min(r.acks.stable, index-1) // the snapshot is not durable yet
	// The snapshot may or may not include this replica's proposals, so their outcome is unknown.
	r.failBatches(r.uncommitted.upTo(index), true, errors.New("replica: log replaced by a snapshot"))
	r.members.state = meta.GetConfState()
	r.members.logged = index
	r.members.version = versionUnknown
	r.reads.revoke()
}

// lastIndexOf returns the index of the last entry, or 0 if entries is empty.
func lastIndexOf(entries []*pb.Entry) uint64 {
	if len(entries) == 0 {
		return 0
	}
	return entries[len(entries)-1].GetIndex()
}

// queueCommitted queues the entries of a MsgStorageApply for the apply stage, and matches them with this replica's
// proposals. It reports whether the entries include a configuration change.
//
// Configuration changes are applied to raft here, on the goroutine that owns the RawNode and before any of the
// entries is acknowledged as applied. The apply stage receives the resulting membership with the entries, so that
// each snapshot records the membership as of the snapshot's index.
func (r *Replica) queueCommitted(m *pb.Message, elapsed int64) (hasConfChange bool) {
	a := &Apply{Entries: m.GetEntries(), Done: m.GetResponses(), MinMatch: r.minMatch()}
	r.committed = append(r.committed, a)
	r.acks.onApply(a.Entries)
	for i, e := range a.Entries {
		batch, lost := r.uncommitted.resolve(e.GetIndex(), e.GetTerm())
		r.failBatches(lost, false, ErrOverwritten)
		if e.GetType() != pb.EntryNormal {
			r.applyCommittedChange(e, batch, a)
			continue
		}
		if batch != nil {
			if a.Batches == nil {
				a.Batches = make([]*Batch, len(a.Entries))
			}
			a.Batches[i] = batch
			if batch.Index == r.last {
				r.startGathering(len(batch.Proposals), elapsed)
			}
		}
	}
	return len(a.Members) > 0
}

// canApply reports whether Ready can return committed entries. After a configuration change commits, entries are
// held back until the commit index is durable; syncCommit explains why.
func (r *Replica) canApply() bool { return len(r.committed) > 0 && r.members.unsyncedChanges == 0 }

// minMatch computes Apply.MinMatch.
func (r *Replica) minMatch() uint64 {
	index := uint64(math.MaxUint64)
	if r.role == raft.StateLeader {
		r.rn.WithProgress(func(_ uint64, _ raft.ProgressType, p tracker.Progress) {
			index = min(index, p.Match)
		})
	}
	return index
}

// Deferrable describes the input that the replica cannot act on yet. To avoid a useless wakeup, the caller may buffer
// such input until another event arrives.
type Deferrable struct {
	// Commands is the event that new commands would wait for.
	Commands Wait
	// Reads is the event that reads would wait for if they need a new ReadIndex request.
	Reads Wait
	// Appended, Applied and ReadsServed are set if the corresponding acknowledgement can be buffered, because it would
	// only update bookkeeping. Applied does not cover configuration changes.
	Appended, Applied, ReadsServed bool
}

// Wait is the event that commands or reads would wait for.
type Wait uint8

const (
	NoWait   Wait = iota
	ForIO         // wait for an fsync (commands) or a ReadIndex response (reads)
	ForApply      // wait until the previous entry is applied, or the previous reads are served
)

// Deferrable reports which input the replica cannot act on yet.
func (r *Replica) Deferrable() Deferrable {
	w := Deferrable{Appended: !r.awaitsAppended(), Applied: !r.awaitsApplied(),
		ReadsServed: !r.reads.serving || len(r.reads.waiting) == 0}
	switch {
	case r.role != raft.StateLeader:
	case r.unsyncedAppends >= r.config.AppendsAhead:
		w.Commands = ForIO
	case r.IsPaced():
		w.Commands = ForApply
	}
	switch {
	case r.reads.isFull():
		w.Reads = ForIO
	case r.reads.serving:
		w.Reads = ForApply
	}
	return w
}

// Requeue takes back commands from Ready.Forward that were definitely not sent. They go to the front of the queue,
// which preserves each client's order, and are retried on the next tick or leader change.
func (r *Replica) Requeue(unsent []Proposal) {
	r.queue = append(unsent, r.queue...)
	r.forwardFailed = true
}

// handleRejectedProposal handles a MsgProp that raft rejected. If raft has reached its limit of uncommitted bytes,
// the commands return to the front of the queue. After any other error they fail as not applied.
func (r *Replica) handleRejectedProposal(packed []*Batch, err error, out *Ready) {
	var proposals []Proposal
	for _, b := range packed {
		proposals = append(proposals, b.Proposals...)
	}
	if !errors.Is(err, raft.ErrProposalDropped) {
		out.FailedCommands = append(out.FailedCommands, FailedCommands{Proposals: proposals, Err: err})
		return
	}
	for _, p := range proposals {
		p.Unclaim()
	}
	r.queue = append(proposals, r.queue...)
	r.uncommittedFull = true
}

// TakeForwards performs only the forwarding part of Ready, and also returns the leader's ID. It lets a follower forward
// commands while its log writer is backlogged. It does nothing on the leader.
func (r *Replica) TakeForwards() (out Ready, leader uint64) {
	if status := r.rn.BasicStatus(); status.RaftState != raft.StateLeader && r.canDrainQueue() {
		r.forward(&out)
		leader = status.Lead
	}
	return out, leader
}
