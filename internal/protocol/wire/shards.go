package wire

// LookupGroup is a group that never exists. A sharded cluster rejects a command for it with the group that owns the command's key,
// so a client can look up the owner without the risk that the command is applied.
const LookupGroup = LoginGroup - 1

// ShardNotice returns the frame that tells a client the number of shards. A node of a sharded cluster sends it once per connection,
// before it replies to the first request that is neither a login nor a probe. Clients that do not know it discard it, because no such
// request has ID 0.
func ShardNotice(count int) Frame {
	return Frame{Kind: Reply, Status: Sharded, Index: uint64(count)}
}
