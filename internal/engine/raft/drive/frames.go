package drive

import (
	"errors"

	"github.com/connectraft/connect/internal/engine/raft/replica"
	"github.com/connectraft/connect/internal/system/codec"
	"github.com/connectraft/connect/transport"
)

// These are the kinds of all request frames between nodes, including those of other packages. The numbers are part of the peer
// protocol. docs/internals/peer-protocol.md names the file that defines each payload.
const (
	KindForward           transport.Kind = 1
	KindReply             transport.Kind = 2
	KindFetch             transport.Kind = 3
	KindEntries           transport.Kind = 4
	KindTermRequest       transport.Kind = 5
	KindTerm              transport.Kind = 6
	KindControl           transport.Kind = 7
	KindControlResponse   transport.Kind = 8
	KindQuiesce           transport.Kind = 9
	KindWake              transport.Kind = 10
	KindHeartbeat         transport.Kind = 11
	KindSnapshotRequest   transport.Kind = 12
	KindQuery             transport.Kind = 14
	KindServerResponse    transport.Kind = 15
	KindGossip            transport.Kind = 16
	KindShardStep         transport.Kind = 17
	KindMembershipRequest transport.Kind = 19
	KindMembership        transport.Kind = 20
	KindWatch             transport.Kind = 21 // proxied watches
	KindProposal          transport.Kind = 22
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
