package node

import (
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/connectraft/connect/snap"
)

// The literal pins the encoding between members. Never change it.
func TestTypesInASnapshotMessage(t *testing.T) {
	const literal = "\x0a\x01m\xc2\x3e\x02[]"
	plain := &pb.Message{Snapshot: &pb.Snapshot{Data: []byte("m")}}
	if encoded, err := proto.Marshal(withTypes(plain, []byte("[]")).GetSnapshot()); string(encoded) != literal {
		t.Errorf("got %q, %v; want %q", encoded, err, literal)
	}

	var got string
	o := serverOptions{CheckSnapshot: func(types []byte, _ *snap.Reader) error { got = string(types); return nil }}
	if o.typeCheck(plain) != nil {
		t.Error("the message of release 0.13 has a check")
	}
	received := &pb.Message{Snapshot: new(pb.Snapshot)}
	if err := proto.Unmarshal([]byte(literal), received.Snapshot); err != nil {
		t.Fatal(err)
	}
	if err := o.typeCheck(received)(nil); err != nil || got != "[]" {
		t.Errorf("the check got %q, %v; want []", got, err)
	}
}
