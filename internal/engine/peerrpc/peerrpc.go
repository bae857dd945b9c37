// Package peerrpc lets a server query the other members for state that is not replicated, such as the subscriptions
// of their clients. Package node carries the requests. The types are here so that they are not part of its public API.
package peerrpc

import "context"

// The limits of a request and of a response, in bytes.
const (
	RequestBytesMax  = 128 << 10
	ResponseBytesMax = 4 << 20
)

// Exchange connects a server with its node.
type Exchange struct {
	// HandleRequest is set by the server, and handles the request of a peer; an empty result is no response. It is called
	// concurrently, possibly more than once for a request, and has to return soon after ctx ends.
	HandleRequest func(ctx context.Context, group uint64, request []byte) []byte

	// Broadcast is set by node.Open. It returns the responses of the other members of a group, in no order, and adds nothing to the log.
	// The caller first catches up with the leader, so that the node knows all members.
	//
	// It leaves out a member that has been silent for an election timeout. It waits for any other member,
	// and fails if ctx ends first.
	Broadcast func(ctx context.Context, group uint64, request []byte) ([][]byte, error)

	// HandleWatchFrame is set by the server, and receives a frame of a proxied watch. It must not block, and reports false if the
	// frame is malformed.
	HandleWatchFrame func(from, group uint64, payload []byte) bool
	// SendWatchFrame is set by node.Open. It does not block. Frames arrive in order, but may be lost.
	SendWatchFrame func(to, group uint64, payload []byte) error
	// ShardLeader is set by node.Open. It returns the replica ID of a shard's leader, or 0 if the leader is unknown.
	ShardLeader func(group uint64) uint64
	// OnShardLeaderChange is set by the server, and is called when the result of ShardLeader may have changed. It must not block.
	OnShardLeaderChange func(group uint64)
}
