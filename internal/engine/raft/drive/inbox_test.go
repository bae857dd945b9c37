package drive

import (
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/raft/replica"
)

// size returns the number of items in the input.
func (in *Input) size() int {
	return len(in.calls) + len(in.reads) + len(in.acks) + len(in.funcs) + len(in.messages)
}

// An event that would only be queued in the core does not wake the loop until it can be processed.
func TestInboxDefersEvents(t *testing.T) {
	ack := []*pb.Message{{}}
	read := func(level Level) Event { return Event{Kind: EventRead, Call: &Call{Level: level}} }
	for _, test := range []struct {
		name       string
		deferrable replica.Deferrable
		event      Event
		wantWake   bool
	}{
		{"command", replica.Deferrable{}, Event{Call: &Call{}}, true},
		{"command that waits for the log", replica.Deferrable{Commands: replica.ForIO}, Event{Call: &Call{}}, false},
		{"command that waits for apply", replica.Deferrable{Commands: replica.ForApply}, Event{Call: &Call{}}, false},
		{"command while reads wait", replica.Deferrable{Reads: replica.ForIO}, Event{Call: &Call{}}, true},
		{"read that waits for a round", replica.Deferrable{Reads: replica.ForIO}, read(Level{}), false},
		{"read that waits for apply", replica.Deferrable{Reads: replica.ForApply}, read(Level{}), false},
		{"lease read", replica.Deferrable{Reads: replica.ForIO},
			read(Level{Freshness: replica.Freshness{Leased: true}}), true},
		{"acknowledgement of an append", replica.Deferrable{Applied: true, ReadsServed: true},
			Event{Kind: EventAppended, Messages: ack}, true},
		{"deferrable acknowledgement of an append", replica.Deferrable{Appended: true},
			Event{Kind: EventAppended, Messages: ack}, false},
		{"acknowledgement of applied entries", replica.Deferrable{Appended: true, ReadsServed: true},
			Event{Kind: EventApplied, Messages: ack, Elapsed: 1}, true},
		{"deferrable acknowledgement of applied entries", replica.Deferrable{Applied: true},
			Event{Kind: EventApplied, Messages: ack, Elapsed: 1}, false},
		{"anything else", replica.Deferrable{Commands: replica.ForIO, Reads: replica.ForIO, Appended: true,
			Applied: true, ReadsServed: true}, Event{Kind: EventDo}, true},
	} {
		t.Run(test.name, func(t *testing.T) {
			var inbox Inbox
			inbox.SetDeferrable(test.deferrable)
			if accepted, due := inbox.Add(&test.event, 0); !accepted || due != test.wantWake {
				t.Errorf("Add = %v, %v; want true, %v", accepted, due, test.wantWake)
			}
			if !inbox.SetDeferrable(replica.Deferrable{}) {
				t.Error("SetDeferrable did not wake the loop, although nothing is deferrable")
			}
			in := inbox.Close()
			if n := in.size(); n != 1 {
				t.Errorf("the inbox holds %d items, want 1", n)
			}
			if accepted, _ := inbox.Add(&test.event, 0); accepted {
				t.Error("the inbox accepted an event after Close")
			}
		})
	}
}

// A call that waits for the apply stage wakes the loop once that stage has finished, whichever event arrives first.
func TestApplyWakesLoopForDeferredCall(t *testing.T) {
	for name, events := range map[string][2]Event{
		"commands": {{Call: &Call{}}, {Kind: EventApplied, Elapsed: 1}},
		"reads":    {{Kind: EventRead, Call: &Call{}}, {Kind: EventReadsServed}},
	} {
		for first := range events {
			var inbox Inbox
			inbox.SetDeferrable(replica.Deferrable{Commands: replica.ForApply, Reads: replica.ForApply, Applied: true,
				ReadsServed: true})
			if _, due := inbox.Add(&events[first], 0); due {
				t.Errorf("%s: the first event woke the loop", name)
			}
			if _, due := inbox.Add(&events[1-first], 0); !due {
				t.Errorf("%s: the second event did not wake the loop", name)
			}
		}
	}
}

// An acknowledgement does not wake the loop if it is at or below the commit index, and the leader is not waiting for one.
func TestRedundantAcknowledgementsDoNotWakeLoop(t *testing.T) {
	ack := func(index uint64) *pb.Message { return &pb.Message{Type: pb.MsgAppResp.Enum(), Index: new(index)} }
	rejection := ack(7)
	rejection.Reject = new(true)
	for name, test := range map[string]struct {
		settled  uint64
		messages []*pb.Message
		wantWake bool
	}{
		"at the commit index":               {7, []*pb.Message{ack(7)}, false},
		"duplicate":                         {7, []*pb.Message{ack(7), ack(7)}, false},
		"below the commit index":            {7, []*pb.Message{ack(6)}, false},
		"above the commit index":            {7, []*pb.Message{ack(8)}, true},
		"a rejection":                       {7, []*pb.Message{rejection}, true},
		"with another message":              {7, []*pb.Message{ack(7), {Type: pb.MsgVote.Enum()}}, true},
		"while the core awaits it":          {0, []*pb.Message{ack(7)}, true},
		"index 0 while the core awaits one": {0, []*pb.Message{ack(0)}, true},
	} {
		t.Run(name, func(t *testing.T) {
			var inbox Inbox
			_, due := inbox.Add(&Event{Kind: EventMessages, From: 2, Messages: test.messages}, test.settled)
			if due != test.wantWake {
				t.Errorf("due = %v, want %v", due, test.wantWake)
			}
			if in := inbox.Take(); in.size() != len(test.messages) {
				t.Errorf("inbox size = %d, want all messages queued", in.size())
			}
		})
	}
}

// A batch needs one allocation, even if a step without commands or reads has preceded it.
func TestInboxPreallocatesBatches(t *testing.T) {
	for name, kind := range map[string]EventKind{"commands": EventCommand, "reads": EventRead} {
		t.Run(name, func(t *testing.T) {
			var inbox Inbox
			event := Event{Kind: kind, Call: &Call{}}
			allocations := testing.AllocsPerRun(10, func() {
				for range 64 {
					inbox.Add(&event, 0)
				}
				inbox.Take()
				inbox.Take()
			})
			if allocations != 1 {
				t.Errorf("a batch takes %v allocations, want 1", allocations)
			}
		})
	}
}
