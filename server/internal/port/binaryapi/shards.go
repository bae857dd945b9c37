package binaryapi

import (
	"github.com/connectraft/connect/internal/protocol/wire"
	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server/internal/commands"
	"github.com/connectraft/connect/server/internal/request/backend"
)

// queuesPerShard raises queuesMax, so that the writes, reads and sessions of an unavailable shard do not delay other shards.
const queuesPerShard = 3

// announceShards sends the number of shards, once per connection.
func (c *connection) announceShards() {
	if !c.hasAnnouncedShards {
		c.hasAnnouncedShards = true
		c.replies <- outgoing{Frame: wire.ShardNotice(c.backend.ShardCount())}
	}
}

// route sets f.Group to the shard that must serve a request. It admits a command into r, because admission can change the key.
// It returns wire.OK, or the status and text of a rejection.
func (c *connection) route(f *wire.Frame, r *backend.Request) (wire.Status, string) {
	// Clients trust the shard count and the owner in a rejection, so a node that may be misconfigured must not send one.
	if err := private.Of(c.backend.Node).CatalogError(); err != nil {
		return c.failure(err, commands.Write)
	}
	namesShard := f.Group > backend.FirstGroup
	switch {
	case f.Kind == wire.OpenSession && !namesShard:
		return wire.Refused, "WRONGSHARD a session belongs to one shard; not applied, name the shard's group or upgrade the client"
	case f.Kind == wire.OpenSession, f.Kind == wire.CloseSession:
		return wire.OK, ""
	case f.Session != 0 && !namesShard: // the session predates a split, and its ID means nothing in a shard
		return c.failure(node.ErrSessionExpired, commands.Write)
	}
	if status, text := c.admit(f, r); status != wire.OK {
		return status, text
	}
	f.Group = r.Group.ID()
	return wire.OK, ""
}
