package wire

import (
	"encoding/binary"

	"github.com/connectraft/connect/internal/system/codec"
)

// leaderProbe is the payload of LeaderProbe.
const leaderProbe = "leader"

// LeaderProbe returns a request for a node's [View] of a group. Releases up to 0.5 treat it as a Probe, and reply with NoGroup.
func LeaderProbe(id, group uint64) Frame {
	f := Probe(id)
	f.Bound, f.Payload = group, []byte(leaderProbe)
	return f
}

// IsLeaderProbe reports whether f is a LeaderProbe. Its Bound is the group.
func (f *Frame) IsLeaderProbe() bool {
	return f.Group == ProbeGroup && f.Kind == Read && string(f.Payload) == leaderProbe
}

// View is one node's view of a group's leadership. It is encoded as four varints and a string with a varint length, in the order of
// the fields. Later releases may append fields.
type View struct {
	Group   uint64
	Term    uint64 // 0 if the node has no replica of the group
	Leader  uint64 // member ID; 0 if the node has no leader, is not ready to serve the group, or does not hear a quorum
	Node    uint64 // member ID of the responding node
	Address string // advertised client address of the responding node
}

// AppendView appends the payload of the reply to a LeaderProbe.
func AppendView(dst []byte, v View) []byte {
	for _, n := range []uint64{v.Group, v.Term, v.Leader, v.Node} {
		dst = binary.AppendUvarint(dst, n)
	}
	return codec.AppendString(dst, v.Address)
}

// ParseView decodes the reply to a LeaderProbe. ok is false if the node has rejected the probe, or the payload is malformed.
func ParseView(reply *Frame) (v View, ok bool) {
	d := codec.NewReader(reply.Payload)
	v = View{Group: d.Uvarint(), Term: d.Uvarint(), Leader: d.Uvarint(), Node: d.Uvarint(), Address: d.String()}
	return v, reply.Status == OK && !d.Failed()
}
