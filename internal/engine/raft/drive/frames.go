package drive

import (
	"errors"

	"github.com/connectraft/connect/internal/engine/raft/replica"
	"github.com/connectraft/connect/internal/system/codec"
	"github.com/connectraft/connect/transport"
)

// These are the kinds of all request frames between nodes, including those of other packages. The numbers are part of the peer
// protocol (docs/internals/peer-protocol.md). These files define the payloads:
//
//	1, 2         forwarded commands, and the reply           forward.go
//	3-6, 12, 22  a group that cannot start from its disk     startupframes.go
//	7, 8         control requests, and the responses         node/control.go
//	9, 10        groups quiesce, or wake                     quiesce.go
//	11           one heartbeat for all groups of a node      peers.go
//	14           forwarded reads; the reply has kind 2       forwardreads.go
//	15           subscription counts, in response to kind 7  node/peerrpc.go
//	16           a node's shard replicas                     internal/engine/cluster/shards/gossip.go
//	17           a planner's step, for a shard's leader      internal/engine/cluster/shards/step.go
//	19, 20       a shard's membership, before an eviction    internal/engine/cluster/shards/eviction.go
//	21           proxied watches and waiters                 server/internal/request/watch/frame.go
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
