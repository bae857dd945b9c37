package redis

import (
	"errors"

	"github.com/connectraft/connect/internal/engine/shard"
	"github.com/connectraft/connect/node"
)

// errShardedTransaction rejects WATCH and the commands inside MULTI. MULTI itself succeeds, because the commands that a client has
// pipelined after it would otherwise be applied one by one.
var errShardedTransaction = errors.New("ERR a sharded cluster does not support transactions; not applied, " +
	"declare one command with several keys instead")

func (p *Protocol) isSharded() bool { return p.backend.ShardCount() > 0 }

// readIndexOf returns the variable that holds the highest index that a pipelined read of a group has returned.
func (p *pipeline) readIndexOf(g *node.Group) *uint64 {
	if !p.isSharded() {
		return &p.readIndex
	}
	if p.shardReadIndexes == nil {
		p.shardReadIndexes = make([]uint64, p.backend.ShardCount())
	}
	return &p.shardReadIndexes[g.ID()-shard.FirstGroup]
}
