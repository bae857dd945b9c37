// Package peerrpc lets a server ask the servers of the other members for something that is not replicated, such as the subscriptions
// of their clients. Package node carries the questions. The types are here so that they are no part of its public API.
package peerrpc

import "context"

// The limits of a question and of an answer, in bytes.
const (
	BytesMax       = 128 << 10
	AnswerBytesMax = 4 << 20
)

// Exchange connects a server with its node.
type Exchange struct {
	// Answer is set by the server, and answers the question of a peer; an empty result is no answer. It is called concurrently, possibly
	// more than once for a question, and has to return soon after ctx ends.
	Answer func(ctx context.Context, group uint64, question []byte) []byte

	// AskOthers is set by node.Open. It returns the answers of the other members of a group, in no order, and adds nothing to the log. The
	// caller first catches up with the leader, so that the node knows all members.
	//
	// It leaves out a member that has been silent for an election timeout, or runs a release without questions. It waits for any other
	// member, and fails if ctx ends first.
	AskOthers func(ctx context.Context, group uint64, question []byte) ([][]byte, error)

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
