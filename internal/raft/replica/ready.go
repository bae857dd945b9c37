package replica

import (
	"cmp"
	"errors"
	"math"
	"slices"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
)

// Ready is what a replica wants done. Each field goes to one stage, and each stage works its part
// off in order; different stages need not wait for each other, except as the fields say.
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
	// Changes are the changes of the membership that ended without being applied here.
	Changes []ChangeEnd
	// Transferred says how a transfer of the leadership ended; nil when none did.
	Transferred *TransferEnd
	// Changed says that leader, role or term are not what they were: see Status.
	Changed bool
}

// Append is what the log must persist, in one atomic step. When Sync is set everything must be
// durable before any of Responses leaves; else there is nothing but Responses, which leave after
// those of earlier Appends.
type Append struct {
	Entries   []*pb.Entry
	State     *pb.HardState // nil = unchanged, but perhaps for the commit index
	Snapshot  *pb.Snapshot  // nil = none; else it replaces the log, and Entries follow it
	Sync      bool
	Responses []*pb.Message // to the replica itself (Ack) and to peers
}

// Apply is committed entries.
type Apply struct {
	Entries []*pb.Entry
	// Batches has the local commands of the entries at the same position; nil when there are none
	// at all, a nil element when an entry has none.
	Batches []*Batch
	// Members is the membership after each of the entries that changed it.
	Members []Membership
	Done    []*pb.Message // given back through Ack when the entries are applied
	// Shared is the index up to which no member needs entries of this replica any more: as the leader, those that
	// every member is known to hold; elsewhere all.
	Shared uint64
}

// Lost is commands that ended without being applied, and why.
type Lost struct {
	Proposals []Proposal
	Err       error
	// Unknown is set when they may have been applied all the same.
	Unknown bool
}

// Ready packs what is queued and hands out what there is to do. clock is the time of new
// entries, in ns since 1970; mono a clock in ns that never goes back and never stands still, which ages
// rounds of reads. Both are read after the last call of Read. Nothing is called between HasReady and Ready.
func (r *Replica) Ready(clock, mono int64) Ready {
	out := &r.out
	r.stepped = 0
	r.proposeChange()
	r.propose(clock, out)
	r.sortReads(mono, out)
	if r.roundMoves() {
		r.rn.ReadIndex(readID(r.reads.start(r.reader(), r.term, mono)))
	}
	if r.rn.HasReady() {
		r.collect(mono, out)
	}
	r.answerSelf(out)
	r.answerCompared(out)
	r.saveCommit(out)
	r.endTransfer()
	if r.applies() {
		out.Apply = r.committed[0]
		r.committed = slices.Delete(r.committed, 0, 1)
	}
	done := r.out
	r.out = Ready{}
	return done
}

// applies reports whether Ready would hand out something to be applied; see keepCommit.
func (r *Replica) applies() bool { return len(r.committed) > 0 && r.members.unkept == 0 }

// collect takes raft's Ready apart.
func (r *Replica) collect(mono int64, out *Ready) {
	r.collecting = true
	rd := r.rn.Ready()
	r.collecting = false
	r.place(rd.Entries, mono)
	r.observe(rd, out)
	var late []*pb.Message
	toPeers := rd.Messages[:0] // raft has given the slice up
	changes := false
	for _, m := range rd.Messages {
		switch m.GetTo() {
		case raft.LocalAppendThread:
			out.Append = r.append(m, rd)
		case raft.LocalApplyThread:
			changes = r.apply(m)
		default:
			switch m.GetType() {
			case pb.MsgTimeoutNow:
				r.forced = m.GetTerm()
			case pb.MsgSnap:
				m.Context = r.terms.encode()
			case pb.MsgPreVote:
				r.hint(m)
			}
			// What raft passes on for another node (a ReadIndex that went to the wrong one) would be
			// refused: its sender asks again.
			if m.GetFrom() != r.config.ID {
				continue
			}
			if r.defers(m) {
				continue
			}
			if mustBeDurable(m) {
				late = append(late, m)
			} else {
				toPeers = append(toPeers, m)
			}
		}
	}
	sendDurably(late, out)
	clear(rd.Messages[len(toPeers):])
	if out.Messages == nil {
		out.Messages = toPeers
	} else {
		out.Messages = append(out.Messages, toPeers...)
	}
	if changes {
		r.keepCommit(out)
	}
	for _, state := range rd.ReadStates {
		if round, ok := r.reads.confirm(state); ok && len(round.Reads) > 0 {
			out.Reads = append(out.Reads, round)
		}
	}
}

// mustBeDurable reports whether a message to a peer leaves only when the log is durable.
//
//   - The request for a vote does, after the candidate's own term and vote. Raft sends it at once, so the other voters
//     can elect a candidate whose vote is not on disk. After a power cut it would not remember the term in which it
//     led, the same voters would elect it again in that term, and two entries would have the same index and term.
//   - The answer to a poll does, because it says that this member can commit entries (poll.go).
func mustBeDurable(m *pb.Message) bool {
	return m.GetType() == pb.MsgVote || m.GetType() == pb.MsgHeartbeatResp && pollID(m) != 0
}

// sendDurably has messages leave when the log is durable.
func sendDurably(late []*pb.Message, out *Ready) {
	if len(late) == 0 {
		return
	}
	if out.Append == nil {
		out.Append = &Append{} // after the one that has what they wait for
	}
	out.Append.Sync = true
	out.Append.Responses = append(out.Append.Responses, late...)
}

// keepCommit has the commit index persisted when a change of the membership is committed, and has the change
// handed out to be applied only after that. After a crash a replica goes by the last change that its log knows to
// be committed. A member that a later one has removed may not exist any more, because an operator who sees the
// change applied switches it off: of two voters of which one was removed, the other one could never lead again.
//
// The replica answers itself when the commit index is durable, as it does in a poll.
func (r *Replica) keepCommit(out *Ready) {
	r.members.unkept++
	sendDurably([]*pb.Message{{Type: pb.MsgHeartbeatResp.Enum(), From: new(r.config.ID),
		To: new(r.config.ID)}}, out)
	if out.Append.State == nil {
		out.Append.State = &pb.HardState{Term: new(r.term), Commit: new(r.commit),
			Vote: new(r.rn.BasicStatus().GetVote())}
	}
}

// saveCommit has a commit index that moved alone persisted together with the next Append that needs a
// sync. It is not worth one itself: after a crash the leader tells it again (thesis section 3.8).
func (r *Replica) saveCommit(out *Ready) {
	a := out.Append
	switch {
	case a == nil:
	case a.Sync:
		a.State, r.unsaved = cmp.Or(a.State, r.unsaved), nil
	default:
		r.unsaved, a.State = cmp.Or(a.State, r.unsaved), nil
		if len(a.Responses) == 0 {
			out.Append = nil
		}
	}
}

// queueMoves reports whether Ready would do something with the queued commands.
func (r *Replica) queueMoves() bool {
	if len(r.queue) == 0 || r.stalled || r.held {
		return false
	}
	status := r.rn.BasicStatus()
	if status.RaftState == raft.StateLeader {
		return r.ahead < r.config.AppendsAhead && !r.awaitsAnswers() && status.LeadTransferee == raft.None &&
			!r.members.crowded
	}
	return status.Lead != raft.None
}

// propose moves the queue: into entries on the leader, to the leader elsewhere. Without a leader
// the commands stay, to be withdrawn by their waiters or taken by the next leader.
func (r *Replica) propose(now int64, out *Ready) {
	if !r.queueMoves() {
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
		r.putBack(packed, err, out)
	}
}

// stepCommands proposes entries. The batches count as fresh before raft sees them, so that Pending
// finds them when it panics.
func (r *Replica) stepCommands(entries []*pb.Entry, packed []*Batch) error {
	before := len(r.fresh)
	r.fresh = append(r.fresh, packed...)
	err := r.rn.Step(r.proposal(entries))
	if err != nil {
		r.fresh = r.fresh[:before]
	}
	return err
}

func (r *Replica) proposal(entries []*pb.Entry) *pb.Message {
	return &pb.Message{Type: pb.MsgProp.Enum(), From: new(r.config.ID), To: new(r.config.ID),
		Entries: entries}
}

// maxEntriesAtOnce bounds the entries of one proposal, and so how long a turn can take.
const maxEntriesAtOnce = 16

// pack builds entries of at most EntryBytes from the queue, a bounded number at a time.
func (r *Replica) pack(now int64, out *Ready) (entries []*pb.Entry, packed []*Batch) {
	r.config.Scratch.reset()
	for len(r.queue) > 0 && len(entries) < maxEntriesAtOnce {
		if batch, data := r.packOne(now, out); batch != nil {
			entries = append(entries, &pb.Entry{Data: data})
			packed = append(packed, batch)
		}
	}
	if len(r.queue) == 0 {
		r.queue = nil // the batches own the slices they were cut from
	}
	return entries, packed
}

// packOne packs as many commands of the queue as fit one entry, at least one, and none that was
// withdrawn. The batch is nil when nothing is left of them.
func (r *Replica) packOne(now int64, out *Ready) (*Batch, []byte) {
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
		if !queue[taken].Take() {
			withdrawn = append(withdrawn, queue[taken])
			continue
		}
		if kept == 0 {
			payload.begin(now)
		}
		payload.add(command)
		size += need
		if kept < taken { // a pointer that stays where it is costs the collector nothing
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

// putBack ends a proposal that raft dropped as a whole. Over the limit on uncommitted bytes its
// commands wait at the head of the queue; for any other reason they are lost for sure.
func (r *Replica) putBack(packed []*Batch, err error, out *Ready) {
	var taken []Proposal
	for _, b := range packed {
		taken = append(taken, b.Proposals...)
	}
	if !errors.Is(err, raft.ErrProposalDropped) {
		out.Lost = append(out.Lost, Lost{Proposals: taken, Err: err})
		return
	}
	for _, p := range taken {
		p.Release()
	}
	r.queue = append(taken, r.queue...)
	r.stalled = true
}

// Redirect hands out what Ready would make of the queue of a replica that does not lead, and the leader. It is for a caller
// that has no room for a Ready.
func (r *Replica) Redirect() (out Ready, leader uint64) {
	if status := r.rn.BasicStatus(); status.RaftState != raft.StateLeader && r.queueMoves() {
		r.forward(&out)
		leader = status.Lead
	}
	return out, leader
}

// forward hands the queue out for the leader; commands that were forwarded here already fail.
func (r *Replica) forward(out *Ready) {
	var local []Proposal
	for _, p := range r.queue {
		if p.Local() {
			local = append(local, p)
		} else {
			out.Forward = append(out.Forward, p)
		}
	}
	if local != nil {
		out.Lost = append(out.Lost, Lost{Proposals: local, Err: ErrNotLeader})
	}
	r.queue = nil
}

// place binds the batches that were just stepped to the positions raft gave their entries. No
// event came between the step and this Ready, so the entries at the end are exactly theirs.
func (r *Replica) place(entries []*pb.Entry, mono int64) {
	if len(entries) > 0 {
		r.last = entries[len(entries)-1].GetIndex()
		r.terms.append(entries)
	}
	if len(r.fresh) == 0 {
		return
	}
	own := entries[len(entries)-len(r.fresh):]
	for i, b := range r.fresh {
		b.Index, b.Term = own[i].GetIndex(), own[i].GetTerm()
		r.placed.add(b)
		if b.change == nil {
			r.pace.pack(b.Index, mono)
		}
	}
	r.fresh = nil
	if len(r.queue) > 0 { // the next proposal is full as well
		r.pace.newest = 0
	}
}

// observe notes what raft says about leader, role, term and commit index.
func (r *Replica) observe(rd raft.Ready, out *Ready) {
	before := [3]uint64{r.lead, uint64(r.role), r.term}
	if rd.SoftState != nil {
		if rd.SoftState.Lead != r.lead {
			r.held = false // what the last leader could not be given goes to the next one at once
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

func (r *Replica) append(m *pb.Message, rd raft.Ready) *Append {
	a := &Append{
		Entries:   m.GetEntries(),
		State:     rd.HardState,
		Responses: m.GetResponses(),
		Sync:      rd.MustSync,
	}
	if !raft.IsEmptySnap(m.GetSnapshot()) {
		a.Snapshot, a.Sync = m.GetSnapshot(), true
		index, term := a.Snapshot.GetMetadata().GetIndex(), a.Snapshot.GetMetadata().GetTerm()
		r.last, r.terms = max(index, lastOf(a.Entries)), history{{index, term}}
		r.terms.append(a.Entries)
		r.acks.handed = position{index, term}
		r.acks.stable = min(r.acks.stable, index-1) // until the snapshot is durable too
		r.lose(r.placed.upTo(index), true,
			errors.New("replica: a snapshot took the place of the log"))
		r.members.state = a.Snapshot.GetMetadata().GetConfState()
		r.members.logged = index
		r.members.version = versionUnknown
		r.reads.revoke()
	}
	for _, m := range a.Responses {
		r.hint(m)
	}
	r.refused = r.refused || slices.ContainsFunc(a.Responses, func(m *pb.Message) bool {
		return m.GetType() == pb.MsgPreVoteResp && m.GetReject()
	})
	r.members.noteChanges(a.Entries)
	r.acks.appends(a.Entries)
	if len(a.Entries) > 0 {
		r.ahead++
	}
	return a
}

// lastOf returns the index of the last entry, 0 when there is none.
func lastOf(entries []*pb.Entry) uint64 {
	if len(entries) == 0 {
		return 0
	}
	return entries[len(entries)-1].GetIndex()
}

// apply hands out committed entries. Changes of membership take effect here, on the owner of the
// RawNode and before any of the entries is acknowledged as applied; the state machine's stage gets
// the resulting membership along, so that a snapshot names the one of its own index. It reports whether there
// is one.
func (r *Replica) apply(m *pb.Message) (changes bool) {
	a := &Apply{Entries: m.GetEntries(), Done: m.GetResponses(), Shared: r.shared()}
	r.committed = append(r.committed, a)
	r.acks.applies(a.Entries)
	for i, e := range a.Entries {
		batch, lost := r.placed.resolve(e.GetIndex(), e.GetTerm())
		r.lose(lost, false, ErrOverwritten)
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

// shared returns what Apply.Shared is.
func (r *Replica) shared() uint64 {
	index := uint64(math.MaxUint64)
	if r.role == raft.StateLeader {
		r.rn.WithProgress(func(_ uint64, _ raft.ProgressType, p tracker.Progress) {
			index = min(index, p.Match)
		})
	}
	return index
}

// handOutChange applies a change of the membership; batch is this replica's own request for it, if it
// is one.
func (r *Replica) handOutChange(e *pb.Entry, batch *Batch, a *Apply) {
	var own ConfProposal
	if batch != nil {
		own = batch.change
	}
	// It stands there before raft applies it, so that PendingChanges finds it when that panics.
	a.Members = append(a.Members, Membership{Index: e.GetIndex(), Change: own})
	last := len(a.Members) - 1
	state, err := r.applyChange(e)
	if err == nil {
		a.Members[last].ConfState = state
		return
	}
	a.Members = a.Members[:last]
	if own != nil {
		r.endChange(own, err)
	}
}
