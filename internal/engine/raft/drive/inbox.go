package drive

import (
	"cmp"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/raft/replica"
)

// EventKind identifies the type of an Event, and determines which of its fields are set.
type EventKind uint8

// The kinds of events.
const (
	// EventCommand carries a local command in Call.
	EventCommand EventKind = iota
	// EventCommands carries the commands of one forwarded frame in Calls.
	EventCommands
	// EventRetry carries Calls that are proposed again at the next tick.
	EventRetry
	// EventRead carries a read in Call.
	EventRead
	// EventMessages carries raft Messages from the peer From.
	EventMessages
	// EventSnapshot carries a MsgSnap from the peer From in Messages[0]. The snapshot file is already stored.
	EventSnapshot
	// EventAppended reports a durable append. Messages holds raft's responses. Appends is 1 if the append contained entries.
	EventAppended
	// EventApplied reports that entries were applied at the time Elapsed. Messages holds raft's responses.
	EventApplied
	// EventUrgentAck is like EventAppended or EventApplied, but always wakes the event loop.
	EventUrgentAck
	// EventReadsServed reports that the reads of a ReadIndex round were served.
	EventReadsServed
	// EventQuiesce carries a request to quiesce or wake in Quiesce.
	EventQuiesce
	// EventDo runs the function Do on the event loop.
	EventDo
	// EventSnapshotReport is like EventDo, for the progress of a snapshot. It needs no core, so it is
	// never discarded, and it leaves a quiesced group as it is.
	EventSnapshotReport
	// EventStart starts the group with Core.
	EventStart
	// EventStep only wakes the event loop.
	EventStep
	// EventLeave detaches the group from its event loop. OnLeft is called once the group's appends are written.
	EventLeave
)

// Event is one event for a group's event loop.
type Event struct {
	Kind     EventKind
	Appends  uint8
	Call     *Call
	Calls    []replica.Proposal
	From     uint64
	Messages []*pb.Message
	Elapsed  int64
	Quiesce  QuiesceRequest
	Do       func(*replica.Replica)
	Core     *replica.Replica
	OnLeft   func()
}

// Inbox collects the events for a group's next [Driver.Step]. It is not safe for concurrent use; package node adds a lock.
//
// To reduce wakeups, events that the core cannot process yet do not wake the event loop ([replica.Deferrable]). These are
// commands while an append is in flight, reads while a ReadIndex round is in flight, and acknowledgements that only update
// bookkeeping.
//
// Invariant: a deferred event is processed with the next event that wakes the loop, and at the next tick at the latest.
type Inbox struct {
	input  Input
	closed bool
	// deferrable describes the events that the core could not process after its last step.
	deferrable replica.Deferrable
	// spare has empty slices to reuse for messages and acknowledgements.
	spare Input
	// lastCalls and lastReads count the commands and reads of the last step that had any, because
	// steps that only process responses come in between. They are used to preallocate slices.
	lastCalls, lastReads int
}

// Input holds the events for one [Driver.Step], grouped by kind.
type Input struct {
	calls           []replica.Proposal
	reads           []replica.Read
	retries         []replica.Proposal
	messages        []peerMessage
	acks            []*pb.Message // storage responses to the core itself
	appended        int           // appends of new entries that became durable
	quiesceRequests []QuiesceRequest
	funcs           []func(*replica.Replica)
	snapshotReports []func(*replica.Replica)
	start           *replica.Replica
	onLeft          func()

	// urgent, durable and readsServed record which kinds of events have arrived; see needsStep.
	urgent, durable, readsServed bool
	// appliedAt is the Elapsed time of the latest EventApplied, or 0.
	appliedAt int64
}

type peerMessage struct {
	from uint64
	m    *pb.Message
}

// Add stores an event. It reports whether the event was accepted, and whether the event loop must be woken. A MsgAppResp at
// or below the index redundantAckIndex is redundant, and does not wake the loop.
func (in *Inbox) Add(m *Event, redundantAckIndex uint64) (accepted, wake bool) {
	if in.closed {
		return false, false
	}
	to := &in.input
	switch m.Kind {
	case EventCommand:
		if to.calls == nil {
			to.calls = make([]replica.Proposal, 0, in.lastCalls+1)
		}
		to.calls = append(to.calls, m.Call)
	case EventRead:
		if to.reads == nil {
			to.reads = make([]replica.Read, 0, in.lastReads+1)
		}
		to.reads = append(to.reads, m.Call)
		to.urgent = to.urgent || m.Call.Level.Freshness != replica.Freshness{} // may not need ReadIndex
	case EventMessages:
		for _, one := range m.Messages {
			if one.GetType() != pb.MsgSnap { // a MsgSnap is accepted only with its file, as EventSnapshot
				to.messages = append(to.messages, peerMessage{m.From, one})
			}
			to.urgent = to.urgent || !isRedundantAck(one, redundantAckIndex)
		}
	case EventAppended:
		to.acks = append(to.acks, m.Messages...)
		to.appended += int(m.Appends)
		to.durable = true
	case EventApplied:
		to.acks = append(to.acks, m.Messages...)
		to.appliedAt = m.Elapsed
	case EventReadsServed:
		to.readsServed = true
	default:
		to.addUrgent(m)
		to.urgent = true
	}
	return true, in.needsStep()
}

// addUrgent stores an event that always wakes the event loop.
func (to *Input) addUrgent(m *Event) {
	switch m.Kind {
	case EventCommands:
		to.calls = append(to.calls, m.Calls...)
	case EventSnapshot:
		to.messages = append(to.messages, peerMessage{m.From, m.Messages[0]})
	case EventRetry:
		to.retries = append(to.retries, m.Calls...)
	case EventUrgentAck:
		to.acks = append(to.acks, m.Messages...)
		to.appended += int(m.Appends)
	case EventQuiesce:
		to.quiesceRequests = append(to.quiesceRequests, m.Quiesce)
	case EventDo:
		to.funcs = append(to.funcs, m.Do)
	case EventSnapshotReport:
		to.snapshotReports = append(to.snapshotReports, m.Do)
	case EventStart:
		to.start = m.Core
	case EventLeave:
		to.onLeft = m.OnLeft
	}
}

// isRedundantAck reports whether m acknowledges only entries that are already committed.
func isRedundantAck(m *pb.Message, redundantAckIndex uint64) bool {
	return m.GetType() == pb.MsgAppResp && !m.GetReject() && redundantAckIndex != 0 && m.GetIndex() <= redundantAckIndex
}

// needsStep reports whether the core can process any of the stored events now.
func (in *Inbox) needsStep() bool {
	has, canDefer := &in.input, &in.deferrable
	applied := has.appliedAt != 0
	switch {
	case has.urgent,
		has.durable && !canDefer.Appended,
		applied && !canDefer.Applied,
		has.readsServed && !canDefer.ReadsServed,
		len(has.calls) > 0 && isWaitOver(canDefer.Commands, applied),
		len(has.reads) > 0 && isWaitOver(canDefer.Reads, has.readsServed):
		return true
	}
	return false
}

// isWaitOver reports whether queued calls can proceed. responded is true if the preceding calls have received their responses.
func isWaitOver(w replica.Wait, responded bool) bool {
	if w == replica.ForApply {
		return responded
	}
	return w == replica.NoWait
}

// Take removes and returns the stored events.
func (in *Inbox) Take() Input {
	out := in.input
	in.input, in.spare = in.spare, Input{}
	in.lastCalls = cmp.Or(len(out.calls), in.lastCalls)
	in.lastReads = cmp.Or(len(out.reads), in.lastReads)
	return out
}

// Close removes and returns the stored events. Add rejects all later events.
func (in *Inbox) Close() Input {
	in.closed = true
	return in.Take()
}

// spareMessagesMax bounds the capacity of the slices that an inbox keeps for reuse, because most groups are idle.
const spareMessagesMax = 32

// Reuse recycles the slices of an Input that has been processed.
func (in *Inbox) Reuse(used *Input) {
	if cap(used.messages) > spareMessagesMax || cap(used.acks) > spareMessagesMax {
		return
	}
	clear(used.messages)
	clear(used.acks)
	in.spare = Input{messages: used.messages[:0], acks: used.acks[:0]}
}

// SetDeferrable records which events the core cannot process. It reports whether a deferred event can now be processed.
func (in *Inbox) SetDeferrable(w replica.Deferrable) (wake bool) {
	in.deferrable = w
	return in.needsStep()
}
