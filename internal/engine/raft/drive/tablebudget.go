package drive

import (
	"sync/atomic"

	"github.com/connectraft/connect/internal/engine/raft/apply"
)

// Tables shares one memory budget among the session tables and key tables of a node's replicas; see [apply.Budget].
type Tables struct {
	// Limit is the bytes for the sessions of all replicas, and again for their keys. It is 0 without a memory limit.
	Limit int64

	// sample is nil until the usage is first summed. hasChanged is set if a replica's usage has changed since.
	sample     atomic.Pointer[tableSample]
	hasChanged atomic.Bool
	// ticks counts the calls of tickTables.
	ticks uint64
}

// tableSample is the usage of all replicas at one tick. It is immutable.
type tableSample struct {
	groups int64
	total  apply.TableUsage
	// byGroup omits groups with empty tables.
	byGroup map[uint64]apply.TableUsage
}

// reclaimTicks is the time between two calls of reclaimTables for the same group.
const reclaimTicks = 100

func (t *Tables) budget(group uint64) apply.Budget {
	b := apply.Budget{Limit: t.Limit, Groups: 1}
	if s := t.sample.Load(); s != nil {
		b.Groups, b.Others = max(1, s.groups), s.total
		b.Others.Add(s.byGroup[group], -1)
	}
	return b
}

// tickTables sums the usage of the replicas, and reclaims memory once half of a budget is used.
func (n *Node) tickTables() {
	t := &n.Tables
	if t.hasChanged.Swap(false) || t.ticks%reclaimTicks == 0 { // groups may also have started or stopped
		t.sample.Store(n.sampleTables())
	}
	t.ticks++
	sample := t.sample.Load()
	sessions, keys := apply.Budget{Limit: t.Limit, Groups: sample.groups}.Totals()
	if sample.total.Sessions.Total() <= sessions/2 && sample.total.Keys.Total() <= keys/2 {
		return
	}
	n.Process.Each(func(g *Group) {
		if (t.ticks+g.ID)%reclaimTicks == 0 && g.IsLeader() {
			g.reclaimTables()
		}
	})
}

func (n *Node) sampleTables() *tableSample {
	s := &tableSample{byGroup: map[uint64]apply.TableUsage{}}
	n.Process.Each(func(g *Group) {
		s.groups++
		if usage := g.Applier.tableUsage(); usage != (apply.TableUsage{}) {
			s.byGroup[g.ID] = usage
			s.total.Add(usage, 1)
		}
	})
	return s
}

// reclaimTables makes a group return memory even if it gets no writes, or if they are rejected for lack of memory. Only entries age
// and evict data, so it proposes one that does nothing else, until all data is old and within its limits.
func (g *Group) reclaimTables() {
	usage := g.Applier.tableUsage()
	limits := g.Node.Tables.budget(g.ID).Limits(usage)
	hasRecent := usage.Sessions.Recent > 0 || usage.Keys.Recent > 0
	hasExcess := usage.Sessions.Old > limits.Sessions.Old || usage.Keys.Old > limits.Keys.Old
	if !hasRecent && !hasExcess {
		return
	}
	c := &Call{Group: g, Payload: apply.CloseSession(0), System: true, Waiter: noWaiter{}} // no session has this ID
	if !g.Node.Disk.LogIsFull() && g.Limiter.Reserve(c) == nil {
		g.Propose(c)
	}
}

// noWaiter discards the outcome of a call.
type noWaiter struct{}

func (noWaiter) Notify(*Call) {}
