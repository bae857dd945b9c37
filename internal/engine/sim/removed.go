package sim

import (
	"slices"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/identity/replicaid"
)

// The operator deletes removed nodes (docs/members.md). From then on no group may depend on them, even after a crash.

// deleteRemoved deletes some of the nodes that a change has removed, as soon as "connect member remove" would return.
func (w *world) deleteRemoved(c *change) {
	var removed []*host
	for _, s := range c.conf.GetChanges() {
		if s.GetType() == pb.ConfChangeRemoveNode && w.rng.operator.IntN(2) == 0 {
			removed = append(removed, w.host(s.GetNodeId()))
		}
	}
	tries := 0
	var try func()
	try = func() {
		if w.healed || len(removed) == 0 || tries == 100 {
			return
		}
		tries++
		removed = slices.DeleteFunc(removed, func(h *host) bool {
			if !w.isRemoved(h) {
				return false
			}
			h.note("deleted")
			h.w.trace.say("n%d is removed, and deleted", h.id)
			h.crash(false)
			h.deleteOrReinstall()
			if w.rng.operator.IntN(3) == 0 {
				w.cutPower()
			}
			return true
		})
		w.after(20*time.Millisecond, try)
	}
	w.after(0, try) // a separate event, because the current node may lose power
}

// deleteOrReinstall deletes the directory of a removed node. In half of the cases the operator may add the member again.
func (h *host) deleteOrReinstall() {
	if h.lost || h.foreign || h.w.rng.operator.IntN(2) == 0 {
		h.lost = true
		return
	}
	h.w.stats.reached.add(reinstalled, true)
	h.mount(h.newDirectory())
	h.start(h.w.between(0, time.Second))
	for _, o := range h.w.oracle.groups {
		o.used[h.id] = false
	}
}

// cutPower power-cycles all hosts at once.
func (w *world) cutPower() {
	for _, h := range w.hosts {
		h.crash(true)
		h.start(w.between(0, 100*time.Millisecond))
	}
}

// isRemoved reports whether a quorum of every group has applied the host's removal.
func (w *world) isRemoved(h *host) bool {
	for _, o := range w.oracle.groups {
		now := o.now()
		if len(h.replicasIn(now.state)) > 0 || len(now.state.GetVotersOutgoing()) > 0 ||
			!majority(now.state, func(id uint64) bool { return w.hasAppliedVersion(id, o.id, now.index) }) {
			return false
		}
		for _, c := range o.asked {
			if !c.rejected && c.index == 0 && c.adds(h.id) {
				return false // a pending change may add it again
			}
		}
	}
	return true
}

func (w *world) hasAppliedVersion(id, group, version uint64) bool {
	p := w.running(id)
	return p != nil && p.opened && p.group(group).core() != nil &&
		p.Group(group).Applier.Membership().Version >= version
}

func (c *change) adds(id uint64) bool {
	return slices.ContainsFunc(c.conf.GetChanges(), func(s *pb.ConfChangeSingle) bool {
		return replicaid.Same(s.GetNodeId(), id) && s.GetType() != pb.ConfChangeRemoveNode
	})
}
