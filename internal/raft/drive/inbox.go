package drive

import (
	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/raft/replica"
)

// EventKind says what a Mail is, and which of its fields are set.
type EventKind uint8

// The kinds of mail.
const (
	EventCommand     EventKind = iota // Call
	EventCommands                     // Calls: the commands of one forwarded frame
	EventRetry                        // Calls: go to the core again at the next tick
	EventRead                         // Call
	EventMessages                     // Messages from the node From
	EventSnapshot                     // Messages[0] is a MsgSnap from the node From, whose body is already stored
	EventAppended                     // an append is durable: Messages are its responses, Appends = 1 with new entries
	EventApplied                      // entries were applied and answered at Elapsed: Messages are the responses
	EventUrgentAck                    // as EventAppended or EventApplied, but always causes a turn
	EventReadsServed                  // the reads of a round were answered
	EventQuiesce                      // Note
	EventDo                           // Do
	EventStart                        // Core, with which the group begins
	EventStep                         // no fields: only causes a turn
	EventLeave                        // OnLeft is called when the group has left its loop and its appends are written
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

// Inbox collects the input of a group's next turn. Many stages add to it, so package node guards it with a lock.
//
// Input that the core could not act on now causes no turn ([replica.Waits]): commands while an append is in flight,
// reads while a round of ReadIndex is, and acknowledgements that only update the core's bookkeeping. Such input stays
// here until other input causes a turn, or until the next tick. So the event loop wakes up once for all of it.
type Inbox struct {
	input  Input
	closed bool          // Add refuses all mail
	waits  replica.Waits // which input the core cannot act on, as of its last turn
	// spare has empty slices to reuse for messages and acknowledgements.
	spare Input
	// The numbers of commands and reads in the last turn, to size the next slices.
	lastCalls, lastReads int
}

// Input is everything that has arrived for one turn.
type Input struct {
	calls           []replica.Proposal
	reads           []replica.Read
	retries         []replica.Proposal
	messages        []peerMessage
	acks            []*pb.Message // storage responses to the core itself
	appended        int           // appends of new entries that became durable
	quiesceRequests []QuiesceRequest
	funcs           []func(*replica.Replica)
	start           *replica.Replica
	onLeft          func()

	// The kinds of mail that have arrived; see due.
	urgent, durable, readsServed bool
	appliedAt                    int64 // when entries were answered last, as Moment.Elapsed; 0 = none
}

type peerMessage struct {
	from uint64
	m    *pb.Message
}

// Add stores a mail. It reports whether the mail was accepted, and whether a turn is due now. settled is View.Settled.
func (in *Inbox) Add(m *Event, settled uint64) (taken, due bool) {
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
		to.urgent = to.urgent || m.Call.Level.Freshness != replica.Freshness{} // may need no round
	case EventMessages:
		for _, one := range m.Messages {
			if one.GetType() != pb.MsgSnap { // a MsgSnap counts only with its body, in EventSnapshot
				to.messages = append(to.messages, peerMessage{m.From, one})
			}
			to.urgent = to.urgent || !isRedundantAck(one, settled)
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

// addUrgent stores a mail of the kinds that always cause a turn.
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
	case EventStart:
		to.start = m.Core
	case EventLeave:
		to.onLeft = m.OnLeft
	}
}

// isRedundantAck reports whether a message acknowledges entries that a majority has acknowledged already.
func isRedundantAck(m *pb.Message, settled uint64) bool {
	return m.GetType() == pb.MsgAppResp && !m.GetReject() && settled != 0 && m.GetIndex() <= settled
}

// needsStep reports whether the stored input needs a turn now.
func (in *Inbox) needsStep() bool {
	has, w := &in.input, &in.waits
	return has.urgent ||
		has.durable && !w.Appended || has.appliedAt != 0 && !w.Applied || has.readsServed && !w.ReadsServed ||
		len(has.calls) > 0 && (w.Commands == replica.NoWait ||
			w.Commands == replica.ForResponses && has.appliedAt != 0) ||
		len(has.reads) > 0 && (w.Reads == replica.NoWait || w.Reads == replica.ForResponses && has.readsServed)
}

// Take removes and returns the input for a turn.
func (in *Inbox) Take() Input {
	out := in.input
	in.input, in.spare = in.spare, Input{}
	in.lastCalls, in.lastReads = len(out.calls), len(out.reads)
	return out
}

// Close removes and returns the input, and makes Add refuse all later mail.
func (in *Inbox) Close() Input {
	in.closed = true
	return in.Take()
}

// spareMessagesMax bounds the capacity of the slices that an inbox keeps for reuse, because most groups are idle.
const spareMessagesMax = 32

// Reuse keeps the slices of a finished turn for a later one.
func (in *Inbox) Reuse(used *Input) {
	if cap(used.messages) > spareMessagesMax || cap(used.acks) > spareMessagesMax {
		return
	}
	clear(used.messages)
	clear(used.acks)
	in.spare = Input{messages: used.messages[:0], acks: used.acks[:0]}
}

// SetWaits records which input the core cannot act on from now on. It reports whether input that has waited so far needs
// a turn now.
func (in *Inbox) SetWaits(w replica.Waits) (due bool) {
	in.waits = w
	return in.needsStep()
}
