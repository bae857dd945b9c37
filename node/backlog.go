package node

import (
	"time"

	"github.com/connectraft/connect/internal/raft/drive"
	"github.com/connectraft/connect/internal/typed"
)

// SetRequests sets the time within which admitted writes should be applied, and the function that names a command in the status.
func (o privateOptions) SetRequests(timeout time.Duration, name func(command []byte) string) {
	o.requestTimeout, o.commandName = timeout, name
}

// writeLimit returns the limit of admission.throttle, or 0 if there is none. Only the leader's backlog delays the response to a write.
func (g *Group) writeLimit() int64 {
	if g.drive.IsDispatcher() {
		g = g.node.Group(g.id)
	}
	if g == nil || !g.drive.IsLeader() {
		return 0
	}
	return g.drive.WriteLimit()
}

// mustThrottle reports whether a new call needs capacity in admission.throttle.
func (g *Group) mustThrottle(c *drive.Call) bool {
	return !c.ResponseMemory.IsRead && !c.System && g.writeLimit() > 0 && !typed.IsTick(c.Payload)
}
