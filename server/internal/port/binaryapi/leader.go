package binaryapi

import (
	"slices"
	"sync"

	"github.com/connectraft/connect/internal/protocol/wire"
	"github.com/connectraft/connect/internal/system/private"
)

// view returns the response to a leader probe. It does not contact other nodes or wake a quiescent group.
func (c *connection) view(group uint64) wire.View {
	self := c.backend.Config.Node.ID
	v := wire.View{Group: group, Node: self, Address: c.backend.ClientAddress(self), Executing: c.executing.list()}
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

// executingReads is a drive.QueryObserver that holds the request IDs for wire.View.Executing.
type executingReads struct {
	mu  sync.Mutex
	ids []uint64
}

func (e *executingReads) QueryStarted(id uint64) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.ids = append(e.ids, id)
}

func (e *executingReads) QueryEnded(id uint64) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.ids = slices.DeleteFunc(e.ids, func(other uint64) bool { return other == id })
}

func (e *executingReads) list() []uint64 {
	e.mu.Lock()
	defer e.mu.Unlock()
	return slices.Clone(e.ids)
}
