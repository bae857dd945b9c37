package drive

import (
	"errors"

	"github.com/connectraft/connect/internal/raft/replica"
	"github.com/connectraft/connect/internal/system/codec"
	"github.com/connectraft/connect/transport"
)

// The kinds of frames that this package sends and receives. The numbers are part of the peer protocol; package node
// uses 7 and 8.
const (
	KindForward         transport.Kind = 1
	KindReply           transport.Kind = 2
	KindFetch           transport.Kind = 3
	KindEntries         transport.Kind = 4
	KindTermRequest     transport.Kind = 5
	KindTerm            transport.Kind = 6
	KindQuiesce         transport.Kind = 9
	KindWake            transport.Kind = 10
	KindHeartbeat       transport.Kind = 11
	KindSnapshotRequest transport.Kind = 12
	KindPass            transport.Kind = 13 // commands to pass on to the leader: earlier releases send it, and are rejected
	KindQuery           transport.Kind = 14
	KindProposal        transport.Kind = 22
)

// ErrFrame is the error for a frame that cannot be parsed.
var ErrFrame = errors.New("node: malformed frame")

// readCommand reads a command that is encoded as in an entry of the log.
func readCommand(r *codec.Reader) replica.Command {
	c, rest, err := replica.ParseCommand(r.Rest())
	if err != nil {
		r.Fail()
		return c
	}
	r.Take(uint64(len(r.Rest()) - len(rest)))
	return c
}
