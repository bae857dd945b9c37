package drive

import (
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"
)

// Leaders on a busy event loop propose in rounds. A command stays queued until the other group's entry in the current round is
// applied, or until the next Flush if that entry does not commit.
func TestBusyLeadersProposeInRounds(t *testing.T) {
	for name, endRound := range map[string]func(*testMember){
		"flush": func(c *testMember) { c.loop.Flush() },
		"flush, then another command for the stalled group": func(c *testMember) {
			c.loop.Flush()
			c.Propose(&Call{Group: c.Group, Payload: []byte("command"), Waiter: &recordingWaiter{}})
			c.work()
		},
		"apply": func(c *testMember) {
			c.persist()
			s := c.core.Status()
			c.receiveMessage(2, &pb.Message{Type: pb.MsgAppResp.Enum(), Term: &s.Term, Index: &s.LastIndex})
		},
	} {
		t.Run(name, func(t *testing.T) {
			first, second := newTestMember(t), newTestMember(t)
			first.lead()
			second.lead()
			loop := first.loop
			second.loop, loop.busy, first.Node.BusyGroups = loop, true, 1
			for _, c := range []*testMember{first, second} {
				c.Propose(&Call{Group: c.Group, Payload: []byte("command"), Waiter: &recordingWaiter{}})
				c.work()
				loop.Finish()
			}
			if a, b := first.core.Status().Queued, second.core.Status().Queued; a != 0 || b != 1 {
				t.Fatalf("the groups have %d and %d queued commands, want 0 and 1", a, b)
			}
			endRound(first)
			loop.Finish()
			if second.core.Status().Queued != 0 {
				t.Error("the command is still queued after the round has ended")
			}
			if waitsFor := loop.rounds.current; len(waitsFor) != 1 || waitsFor[0] != second.Driver {
				t.Errorf("the new round waits for %d groups, want only the second", len(waitsFor))
			}
		})
	}
}
