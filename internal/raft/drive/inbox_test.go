package drive

import (
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/raft/replica"
)

// size is how many things an input holds.
func (in *Input) size() int {
	return len(in.calls) + len(in.reads) + len(in.acks) + len(in.funcs) + len(in.messages)
}

// What would only wait in the core calls for no turn, and for one as soon as that has changed.
func TestInboxWaits(t *testing.T) {
	ack := []*pb.Message{{}}
	read := func(level Level) Event { return Event{Kind: EventRead, Call: &Call{Level: level}} }
	for _, test := range []struct {
		name  string
		waits replica.Deferrable
		mail  Event
		turn  bool
	}{
		{"command", replica.Deferrable{}, Event{Call: &Call{}}, true},
		{"command that waits for the log", replica.Deferrable{Commands: replica.ForIO}, Event{Call: &Call{}}, false},
		{"command that waits for answers", replica.Deferrable{Commands: replica.ForApply}, Event{Call: &Call{}}, false},
		{"command while reads wait", replica.Deferrable{Reads: replica.ForIO}, Event{Call: &Call{}}, true},
		{"read that waits for a round", replica.Deferrable{Reads: replica.ForIO}, read(Level{}), false},
		{"read that waits for answers", replica.Deferrable{Reads: replica.ForApply}, read(Level{}), false},
		{"read that the lease may answer", replica.Deferrable{Reads: replica.ForIO},
			read(Level{Freshness: replica.Freshness{Leased: true}}), true},
		{"acknowledgement of an append", replica.Deferrable{Applied: true, ReadsServed: true},
			Event{Kind: EventAppended, Messages: ack}, true},
		{"acknowledgement of an append that leads to nothing", replica.Deferrable{Appended: true},
			Event{Kind: EventAppended, Messages: ack}, false},
		{"acknowledgement of applied entries", replica.Deferrable{Appended: true, ReadsServed: true},
			Event{Kind: EventApplied, Messages: ack, Elapsed: 1}, true},
		{"acknowledgement of applied entries that leads to nothing", replica.Deferrable{Applied: true},
			Event{Kind: EventApplied, Messages: ack, Elapsed: 1}, false},
		{"anything else", replica.Deferrable{Commands: replica.ForIO, Reads: replica.ForIO, Appended: true,
			Applied: true, ReadsServed: true}, Event{Kind: EventDo}, true},
	} {
		t.Run(test.name, func(t *testing.T) {
			var inbox Inbox
			inbox.SetDeferrable(test.waits)
			if taken, due := inbox.Add(&test.mail, 0); !taken || due != test.turn {
				t.Errorf("taken %v, a turn is due: %v, want %v", taken, due, test.turn)
			}
			if !inbox.SetDeferrable(replica.Deferrable{}) {
				t.Error("no turn is due although nothing waits")
			}
			in := inbox.Close()
			if n := in.size(); n != 1 {
				t.Errorf("the inbox holds %d things, want 1", n)
			}
			if taken, _ := inbox.Add(&test.mail, 0); taken {
				t.Error("the inbox takes something after its end")
			}
		})
	}
}

// What waits for answers has a turn when they are out, whichever of the two comes first.
func TestAnswersCallForATurnWhenACallWaits(t *testing.T) {
	for name, mails := range map[string][2]Event{
		"commands": {{Call: &Call{}}, {Kind: EventApplied, Elapsed: 1}},
		"reads":    {{Kind: EventRead, Call: &Call{}}, {Kind: EventReadsServed}},
	} {
		for first := range mails {
			var inbox Inbox
			inbox.SetDeferrable(replica.Deferrable{Commands: replica.ForApply, Reads: replica.ForApply, Applied: true,
				ReadsServed: true})
			if _, due := inbox.Add(&mails[first], 0); due {
				t.Errorf("%s: a turn is due for half of it", name)
			}
			if _, due := inbox.Add(&mails[1-first], 0); !due {
				t.Errorf("%s: no turn is due", name)
			}
		}
	}
}

// Only an acknowledgement of nothing beyond the last commit, while the leader waits for none, calls for no turn.
func TestLateAcknowledgementsCallForNoTurn(t *testing.T) {
	answer := func(index uint64) *pb.Message { return &pb.Message{Type: pb.MsgAppResp.Enum(), Index: new(index)} }
	rejection := answer(7)
	rejection.Reject = new(true)
	for name, test := range map[string]struct {
		settled  uint64
		messages []*pb.Message
		turn     bool
	}{
		"of the last commit":              {7, []*pb.Message{answer(7)}, false},
		"of it, twice":                    {7, []*pb.Message{answer(7), answer(7)}, false},
		"before it, of a lagging member":  {7, []*pb.Message{answer(6)}, false},
		"beyond it":                       {7, []*pb.Message{answer(8)}, true},
		"a rejection":                     {7, []*pb.Message{rejection}, true},
		"beside something else":           {7, []*pb.Message{answer(7), {Type: pb.MsgVote.Enum()}}, true},
		"while the core awaits it":        {0, []*pb.Message{answer(7)}, true},
		"of nothing, while it awaits one": {0, []*pb.Message{answer(0)}, true},
	} {
		t.Run(name, func(t *testing.T) {
			var inbox Inbox
			_, due := inbox.Add(&Event{Kind: EventMessages, From: 2, Messages: test.messages}, test.settled)
			if due != test.turn {
				t.Errorf("a turn is due: %v, want %v", due, test.turn)
			}
			if in := inbox.Take(); in.size() != len(test.messages) {
				t.Errorf("the inbox holds %d messages", in.size())
			}
		})
	}
}
