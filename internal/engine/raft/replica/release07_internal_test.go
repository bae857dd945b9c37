package replica

import (
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

// The literals are responses in which node 2 of release 0.7 reports an apply backlog of 30 ticks. Never change them.
func TestRelease07BacklogInRejectHint(t *testing.T) {
	for kind, encoded := range map[pb.MessageType]string{
		pb.MsgAppResp:       "\x08\x04\x18\x02\x58\x1e",
		pb.MsgHeartbeatResp: "\x08\x09\x18\x02\x58\x1e",
	} {
		released := new(pb.Message)
		if err := proto.Unmarshal([]byte(encoded), released); err != nil {
			t.Fatal(err)
		}

		follower, sent := new(Replica), &pb.Message{Type: new(kind), From: new(uint64(2))}
		follower.SetBacklog(30)
		follower.attachBacklog(sent)
		if !proto.Equal(sent, released) {
			t.Errorf("the follower sends %v, want %v", sent, released)
		}

		leader := &Replica{peerBacklogs: map[uint64]uint64{}}
		leader.recordBacklog(released)
		if got := leader.peerBacklogs[2]; got != 30 {
			t.Errorf("%v: the leader records a backlog of %d ticks, want 30", kind, got)
		}
	}
}
