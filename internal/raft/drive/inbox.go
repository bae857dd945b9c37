package drive

import (
	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/raft/replica"
)

// MailKind says what a Mail is, and which of its fields count.
type MailKind uint8

// The kinds of mail.
const (
	MailCommand  MailKind = iota // Call
	MailCommands                 // Calls: of one frame of another node
	MailRetry                    // Calls: go to the core again at the next tick
	MailRead                     // Call
	MailMessages                 // Messages of the node From
	MailSnapshot                 // Messages has that of a snapshot of the node From, whose body is stored
	MailAppended                 // an append is durable: Messages are its responses, Appends = 1 with new entries
	MailApplied                  // entries were applied and answered at Elapsed: Messages are the responses
	MailStored                   // as MailAppended, for what the core must know soon
	MailAnswered                 // the reads of a round were answered
	MailQuiesce                  // Note
	MailDo                       // Do
	MailStart                    // Core, with which the group begins
	MailTurn                     // nothing: there is something else to look at
	MailLeave                    // Ended is called when all before it is in the log
)

// Mail is something that the event loop of a group is told.
type Mail struct {
	Kind     MailKind
	Appends  uint8
	Call     *Call
	Calls    []replica.Proposal
	From     uint64
	Messages []*pb.Message
	Elapsed  int64
	Note     Note
	Do       func(*replica.Replica)
	Core     *replica.Replica
	OnLeft   func()
}

// Inbox collects what the next turn of a group begins with. Many stages put something in, so package node guards it.
//
// What the core would only let wait calls for no turn: commands that come while an append is out and reads while a
// round of ReadIndex is, and acknowledgements that only move what the core remembers. They lie here until something
// comes that has a turn of its own, or the next tick. So the event loop wakes up once for all that came meanwhile.
type Inbox struct {
	input  Input
	closed bool          // nothing is taken any more
	waits  replica.Waits // what the core would only let wait, as of its last turn
	// spare gives its memory to the messages and acknowledgements of the next turn.
	spare Input
	// How many commands and reads the last turn took: the next ones are about as many.
	callsBefore, readsBefore int
}

// Input is what a turn begins with.
type Input struct {
	calls    []replica.Proposal
	reads    []replica.Read
	retries  []replica.Proposal
	messages []received
	acks     []*pb.Message // storage responses to the core itself
	appended int           // appends of new entries that became durable
	notes    []Note
	events   []func(*replica.Replica)
	start    *replica.Replica
	onLeft   func()

	// What is in here, by what it calls for; see due.
	urgent, durable, answered bool
	applied                   int64 // when entries were answered last, as Moment.Elapsed; 0 = none
}

type received struct {
	from uint64
	m    *pb.Message
}

// Add takes a mail. It reports whether the mail was taken, and whether there is something now that calls for a turn.
// settled is View.Settled.
func (in *Inbox) Add(m *Mail, settled uint64) (taken, due bool) {
	if in.closed {
		return false, false
	}
	to := &in.input
	switch m.Kind {
	case MailCommand:
		if to.calls == nil {
			to.calls = make([]replica.Proposal, 0, in.callsBefore+1)
		}
		to.calls = append(to.calls, m.Call)
	case MailRead:
		if to.reads == nil {
			to.reads = make([]replica.Read, 0, in.readsBefore+1)
		}
		to.reads = append(to.reads, m.Call)
		to.urgent = to.urgent || m.Call.Level.Freshness != replica.Freshness{} // may need no round
	case MailMessages:
		for _, one := range m.Messages {
			if one.GetType() != pb.MsgSnap { // comes with its body
				to.messages = append(to.messages, received{m.From, one})
			}
			to.urgent = to.urgent || !isLate(one, settled)
		}
	case MailAppended:
		to.acks = append(to.acks, m.Messages...)
		to.appended += int(m.Appends)
		to.durable = true
	case MailApplied:
		to.acks = append(to.acks, m.Messages...)
		to.applied = m.Elapsed
	case MailAnswered:
		to.answered = true
	default:
		to.addUrgent(m)
		to.urgent = true
	}
	return true, in.due()
}

// addUrgent takes a mail of the kinds that always call for a turn.
func (to *Input) addUrgent(m *Mail) {
	switch m.Kind {
	case MailCommands:
		to.calls = append(to.calls, m.Calls...)
	case MailSnapshot:
		to.messages = append(to.messages, received{m.From, m.Messages[0]})
	case MailRetry:
		to.retries = append(to.retries, m.Calls...)
	case MailStored:
		to.acks = append(to.acks, m.Messages...)
		to.appended += int(m.Appends)
	case MailQuiesce:
		to.notes = append(to.notes, m.Note)
	case MailDo:
		to.events = append(to.events, m.Do)
	case MailStart:
		to.start = m.Core
	case MailLeave:
		to.onLeft = m.OnLeft
	}
}

// isLate reports whether a message is an acknowledgement that comes after those of a majority: it has nothing that
// they did not have.
func isLate(m *pb.Message, settled uint64) bool {
	return m.GetType() == pb.MsgAppResp && !m.GetReject() && settled != 0 && m.GetIndex() <= settled
}

// due reports whether what lies here calls for a turn.
func (in *Inbox) due() bool {
	has, w := &in.input, &in.waits
	return has.urgent ||
		has.durable && !w.Appended || has.applied != 0 && !w.Applied || has.answered && !w.Answered ||
		len(has.calls) > 0 && (w.Commands == replica.NoWait ||
			w.Commands == replica.ForAnswers && has.applied != 0) ||
		len(has.reads) > 0 && (w.Reads == replica.NoWait || w.Reads == replica.ForAnswers && has.answered)
}

// Take takes everything out for a turn.
func (in *Inbox) Take() Input {
	out := in.input
	in.input, in.spare = in.spare, Input{}
	in.callsBefore, in.readsBefore = len(out.calls), len(out.reads)
	return out
}

// Close takes everything out; nothing comes in any more.
func (in *Inbox) Close() Input {
	in.closed = true
	return in.Take()
}

// spareMessagesMax is the most messages whose memory an inbox keeps: most groups are idle.
const spareMessagesMax = 32

// Reuse gives memory of a turn that has ended back.
func (in *Inbox) Reuse(used *Input) {
	if cap(used.messages) > spareMessagesMax || cap(used.acks) > spareMessagesMax {
		return
	}
	clear(used.messages)
	clear(used.acks)
	in.spare = Input{messages: used.messages[:0], acks: used.acks[:0]}
}

// Expect says what the core would only let wait from now on. What came before may have called for no turn, and need
// one now.
func (in *Inbox) Expect(w replica.Waits) (due bool) {
	in.waits = w
	return in.due()
}
