package node

import (
	"cmp"
	"time"

	"github.com/connectraft/connect/internal/raft/drive"
	"github.com/connectraft/connect/internal/typed"
)

// SetRequests sets the time within which admitted writes should be applied, and the function that names a command in the status.
func (o privateOptions) SetRequests(timeout time.Duration, name func(command []byte) string) {
	o.requestTimeout, o.commandName = timeout, name
}

// localLeader returns this node's replica if it leads, and otherwise nil. Only the leader's backlog delays the response to a write.
func (g *Group) localLeader() *drive.Driver {
	if g.drive.IsDispatcher() {
		g = g.node.Group(g.id)
	}
	if g == nil || !g.drive.IsLeader() {
		return nil
	}
	return g.drive
}

// writeLimit returns the limit for new writes, or 0 if there is none.
func (g *Group) writeLimit() int64 {
	if leader := g.localLeader(); leader != nil {
		return leader.WriteLimit()
	}
	return 0
}

// queuedWriteLimit is writeLimit for the callers that are already queued. Admitting them all as soon as the backlog is empty
// would start the next overload.
func (g *Group) queuedWriteLimit() int64 {
	if leader := g.localLeader(); leader != nil {
		return cmp.Or(leader.WriteLimit(), leader.WriteCapacity())
	}
	return 0
}

// mustThrottle reports whether a new call needs capacity in a throttle.
func (g *Group) mustThrottle(c *drive.Call) bool {
	return !c.ResponseMemory.IsRead && !c.System && g.writeLimit() > 0 && !typed.IsTick(c.Payload)
}
