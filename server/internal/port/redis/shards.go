package redis

import (
	"errors"

	"github.com/connectraft/connect/internal/shard"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server/internal/commands"
)

// errShardedTransaction rejects WATCH and the commands inside MULTI. MULTI itself succeeds, because the commands that a client has
// pipelined after it would otherwise be applied one by one.
var errShardedTransaction = errors.New("ERR a sharded cluster does not support transactions; not applied, " +
	"declare one command with several keys instead")

func (p *Protocol) isSharded() bool { return p.backend.ShardCount() > 0 }

// groupFor returns the group that runs an admitted command. The error is in RESP form.
func (c *connection) groupFor(spec *commands.Spec, command []byte) (*node.Group, error) {
	if !c.isSharded() {
		return c.client.group, nil
	}
	return c.backend.GroupFor(c.client.group.ID(), spec, command)
}

// startOnShard starts a command on its shard. Unlike submit, it never batches commands into a transaction, because their shards may
// differ. As in Redis Cluster, pipelined commands keep their order only within a shard.
func (c *connection) startOnShard(spec *commands.Spec, command []byte) {
	g, err := c.groupFor(spec, command)
	if err != nil {
		c.pipeline.refuse(err.Error())
		return
	}
	c.pipeline.start(g, command, spec.Kind, replyFormat{version: c.client.version, spec: spec})
}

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
