package binaryapi

import (
	"github.com/connectraft/connect/internal/protocol/wire"
	"github.com/connectraft/connect/internal/system/private"
)

// view returns the response to a leader probe. It does not contact other nodes or wake a quiescent group.
func (c *connection) view(group uint64) wire.View {
	self := c.backend.Config.Node.ID
	v := wire.View{Group: group, Node: self, Address: c.backend.ClientAddress(self)}
	g := c.backend.Group(group)
	if g == nil {
		return v
	}
	replica := private.Of(g).Replica()
	if replica == nil { // a shard that other nodes store
		v.Leader = g.Leader()
		return v
	}
	status := replica.Status()
	v.Term = status.Term
	if replica.Ready() == nil && !private.Of(replica).IsCutOff() { // otherwise clients should prefer another node
		v.Leader = status.Leader
	}
	return v
}
