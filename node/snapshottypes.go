package node

import (
	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/connectraft/connect/snap"
)

// typesField is the number of an additional field of raftpb.Snapshot, which holds the sender's
// serverOptions.SnapshotTypes.
const typesField = 1000

// withTypes returns a copy of a MsgSnap that describes the types in the snapshot.
func withTypes(m *pb.Message, types []byte) *pb.Message {
	m = proto.CloneOf(m)
	tag := protowire.AppendTag(nil, typesField, protowire.BytesType)
	m.GetSnapshot().ProtoReflect().SetUnknown(protowire.AppendBytes(tag, types))
	return m
}

// typeCheck returns the check for the snapshot of a MsgSnap, or nil if the types of either node are unknown.
func (o *serverOptions) typeCheck(m *pb.Message) func(*snap.Reader) error {
	field := m.GetSnapshot().ProtoReflect().GetUnknown()
	number, _, length := protowire.ConsumeTag(field)
	if number != typesField || o.CheckSnapshot == nil {
		return nil
	}
	types, _ := protowire.ConsumeBytes(field[length:])
	return func(r *snap.Reader) error { return o.CheckSnapshot(types, r) }
}
