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

func (c *connection) isSharded() bool { return c.backend.ShardCount() > 0 }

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
		c.refuse(err.Error())
		return
	}
	c.start(g, command, spec.Kind, replyFormat{version: c.client.version, spec: spec})
}

// readIndexOf returns the variable that holds the highest index that a pipelined read of a group has returned.
func (c *connection) readIndexOf(g *node.Group) *uint64 {
	p := &c.pipeline
	if !c.isSharded() {
		return &p.readIndex
	}
	if p.shardReadIndexes == nil {
		p.shardReadIndexes = make([]uint64, c.backend.ShardCount())
	}
	return &p.shardReadIndexes[g.ID()-shard.FirstGroup]
}
