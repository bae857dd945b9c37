package sim

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"time"

	"go.etcd.io/raft/v3"

	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/engine/raft/drive"
)

// liveness is the phase without new faults. First a quorum, the core, is healed while the rest stays
// broken: within ten election timeouts every group must have a leader again and serve on every node of
// the core. Then all hosts are healed, and must converge.
func (w *world) liveness() {
	w.healed = true
	w.trace.say("liveness")
	if w.remount != nil {
		w.remount()
	}
	core := w.pickCore()
	w.breakRest(core)
	w.heal(core)
	if core != nil {
		w.awaitProgress(core)
		if w.rng.check.IntN(3) == 0 {
			w.failIfUnmet("removal", w.wait(core, w.removeRest(core)))
		}
	}
	w.setOutvoted(false)
	w.heal(w.hosts)
	for i := range w.net.cut {
		clear(w.net.cut[i])
		clear(w.net.clog[i])
	}
	w.stopClients()
	w.awaitConvergence()
	w.awaitTime()
}

// awaitConvergence waits until each member is back with one replica, and then until all are idle and equal. The operator only removes
// members whose hosts never start again.
func (w *world) awaitConvergence() {
	why := w.waitFor(w.rejoinTimeout(), w.hosts, func() string {
		w.removeLost()
		return w.incomplete()
	})
	if why != "" {
		w.violated("completeness", "%v after healing: %s", w.rejoinTimeout(), why)
	}
	w.failIfUnmet("convergence", w.wait(w.hosts, func() string {
		w.removeLost()
		return cmp.Or(w.incomplete(), w.idle(), w.equal())
	}))
}

func (w *world) stopClients() {
	for _, c := range w.clients {
		c.stopped = true
	}
}

// awaitProgress waits until every node of the core serves. If one small entry takes several round trips,
// the clients may keep so many commands queued that the probe command always misses its deadline,
// although all nodes follow one leader. That is overload, not a stuck group: the clients then stop, and
// the nodes get the same time again, plus snapshotWait.
func (w *world) awaitProgress(core []*host) {
	serves := w.serves(core)
	why := w.wait(core, serves)
	if why != "" && w.down(core) == "" && w.leaderless(core) == "" {
		w.trace.say("the clients stop: %s", why)
		w.stopClients()
		why = w.waitFor(w.patience()+w.snapshotWait(), core, serves)
	}
	w.failIfUnmet("progress", why)
}

// pickCore chooses nodes with intact disks that form a quorum in every group, whatever change may be
// under way.
func (w *world) pickCore() []*host {
	var core []*host
	for _, i := range w.rng.check.Perm(len(w.hosts)) {
		if h := w.hosts[i]; !h.isDegraded() && !h.lost {
			core = append(core, h)
		}
		if w.holds(func(h *host, group uint64) bool {
			return slices.Contains(core, h) && h.counts(group)
		}) {
			return core
		}
	}
	return nil
}

// heal ends the faults of hosts, except those of their connections.
func (w *world) heal(hosts []*host) {
	w.net.quiet = true
	for _, h := range hosts {
		h.resume()
		h.mend()
		h.stalledUntil, h.crashStart = 0, 0
		h.deaths, h.faultTrigger, h.away = nil, nil, nil
		h.giveRoom()
		h.correct()
		h.permanent = false
		h.disarmAll()
		if h.proc != nil && h.proc.hasFailedGroup() {
			h.crash(false) // a group that stopped because of its disk stays so until a restart
		}
		h.finishUpgrade()
		h.start(0)
	}
}

// resume ends a pause early, and runs the process's delayed tasks at once, so that later events cannot
// overtake them.
func (h *host) resume() {
	if h.pausedUntil > h.w.now && h.proc != nil {
		h.w.runNow(h.proc, h.pausedUntil)
	}
	h.pausedUntil = min(h.pausedUntil, h.w.now)
	h.wake()
}

// hasFailedGroup reports whether a group of the process has stopped.
func (p *process) hasFailedGroup() bool {
	return slices.ContainsFunc(p.groups, func(g *group) bool { return !g.isAbsent && g.drive.Failure() != nil })
}

// disarmAll ends the faults of the disk.
func (h *host) disarmAll() {
	for _, remove := range h.disarm {
		remove()
	}
	h.disarm = nil
}

// failIfUnmet reports a violation when why is not empty.
func (w *world) failIfUnmet(what, why string) {
	if why != "" {
		w.violated(what, "%v after healing: %s", w.patience(), why)
	}
}

// patience is ten election timeouts, at their longest.
func (w *world) patience() time.Duration { return 10 * 2 * w.plan.config.electionTime() }

// wait runs the simulation until done returns "", for at most ten election timeouts plus the time to
// start the hosts. It returns what is still unmet.
func (w *world) wait(hosts []*host, done func() string) (why string) {
	return w.waitFor(w.patience(), hosts, done)
}

func (w *world) waitFor(patience time.Duration, hosts []*host, done func() string) (why string) {
	deadline := w.now + int64(patience+5*time.Second)
	for w.now < deadline {
		w.runUntil(w.now + int64(100*time.Millisecond))
		if why = w.down(hosts); why == "" {
			why = done()
		}
		if why == "" {
			return ""
		}
	}
	return why
}

func (w *world) down(hosts []*host) string {
	for _, h := range hosts {
		if h.proc == nil && !h.lost {
			return "node " + idString(h.id) + " does not start"
		}
	}
	return ""
}

// serves returns a condition: each group has one leader that all of core follow, and every node of
// core has answered a command and a read since.
func (w *world) serves(core []*host) func() string {
	type goal struct {
		host, group uint64
		read        bool
		open, met   bool
	}
	var goals []*goal
	for _, h := range core {
		for _, o := range w.clientGroups() {
			goals = append(goals, &goal{host: h.id, group: o.id}, &goal{host: h.id, group: o.id, read: true})
		}
	}
	return func() string {
		why := w.leaderless(core)
		for _, g := range goals {
			members := w.oracle.group(g.group).now().state
			if w.isSharded() { // every node serves every shard
				members = w.oracle.group(apply.FirstGroup).now().state
			}
			isExempt := g.read && !w.isSharded() && w.isOutvoted(g.host, g.group)
			if g.met || isExempt || !drive.IsMember(members, w.host(g.host).replicaID) {
				continue
			}
			if why == "" {
				why = "node " + idString(g.host) + " does not serve group " + idString(g.group)
			}
			if !g.open {
				g.open = true
				w.oracle.begin(g.host, g.group, g.read, false, 2*w.plan.config.electionTime(),
					func(o *op) { g.open, g.met = false, o.err == nil })
			}
		}
		return why
	}
}

func (w *world) leaderless(core []*host) string {
	for id := range w.plan.config.groups {
		leader, first := uint64(raft.None), true
		members := w.oracle.groups[id].now().state
		for _, h := range core {
			if h.lost || !drive.IsMember(members, h.replicaID) {
				continue
			}
			g := h.proc.group(uint64(id + 1))
			core := g.core()
			if core == nil {
				return "group " + idString(g.id) + " does not begin on node " + idString(h.id)
			}
			s := core.Status()
			if first {
				leader, first = s.Leader, false
			}
			if s.Leader == raft.None || s.Leader != leader {
				return "group " + idString(g.id) + " has no leader that all follow"
			}
		}
		if leader == raft.None {
			continue
		}
		if how := w.host(leader).broken; how != whole && how != lastingFull { // there may be room in its last segment
			return fmt.Sprintf("group %d is led by node %d, which is %v", id+1, leader, how)
		}
	}
	return ""
}

// snapshotOf is everything that a stage holds.
func snapshotOf(s *apply.State) []byte {
	var b bytes.Buffer
	if err := s.Snapshot(&b); err != nil {
		panic(err) // neither the machine of the simulation nor the buffer fails
	}
	return b.Bytes()
}

// sameSnapshots compares what two stages write. The machine of a subject may write a Go map in another order each time.
func (w *world) sameSnapshots(got, want *apply.State) bool {
	first := snapshotOf(want)
	isSame := bytes.Equal(snapshotOf(got), first)
	for n := 0; n < subjectOrders && !isSame && w.plan.subject != nil; n++ {
		isSame = !bytes.Equal(snapshotOf(want), first)
	}
	return isSame
}

// subjectOrders is how often a subject is written to see whether it always writes the same. A map with two keys has two orders.
const subjectOrders = 40

// idle describes something that is not finished, "" if all is idle.
func (w *world) idle() string {
	if n := len(w.oracle.open); n > 0 {
		return idString(uint64(n)) + " operations are open, the first is " +
			idString(w.oracle.open[0].id)
	}
	for _, c := range w.changes {
		if !c.ended && !c.at.p.dead && c.at.drive.Failure() == nil {
			return "change " + idString(c.id) + " is open"
		}
	}
	for _, h := range w.hosts {
		p := h.proc
		if p == nil {
			continue // lost
		}
		if p.forwards.Len() > 0 || len(p.writer.queue) > 0 || p.loop.QueuedAppends() > 0 {
			return "node " + idString(h.id) + " has something in its queues"
		}
		if slices.ContainsFunc(p.dispatchers, func(g *group) bool { return g.inflight > 0 }) {
			return "node " + idString(h.id) + " has calls in a dispatcher"
		}
		for _, g := range p.groups {
			core := g.core()
			if core == nil && !drive.IsMember(w.oracle.group(g.id).now().state, h.replicaID) {
				continue // it waits to be added again, or to be stopped
			}
			if core == nil {
				return fmt.Sprintf("group %d of node %d has not begun", g.id, h.id)
			}
			queued := core.Status().Queued
			lacksFormat := g.drive.Format() < g.drive.Node.Formats.Allowed(false)
			if lacksFormat && core.Status().Leader == raft.None {
				queued-- // a replica without a leader keeps the activation of the format level queued
			}
			if g.inflight > 0 || queued > 0 {
				return fmt.Sprintf("group %d of node %d has %d calls in flight and %d in the queue", g.id,
					h.id, g.inflight, queued)
			}
		}
	}
	return ""
}

// equal describes a difference between nodes, "" if there is none.
func (w *world) equal() string {
	if why := w.leaderless(w.hosts); why != "" {
		return why
	}
	for _, o := range w.oracle.groups {
		for _, h := range w.hosts {
			if h.lost || !drive.IsMember(o.now().state, h.replicaID) {
				continue
			}
			g := h.proc.group(o.id)
			if g.applied() != o.last() || g.handed.last() != o.last() {
				return "group " + idString(o.id) + " of node " + idString(h.id) + " is behind"
			}
			if o.last() >= firstIndex && g.machine.hash() != o.states[len(o.states)-1] {
				return "group " + idString(o.id) + " of node " + idString(h.id) + " is different"
			}
			if !w.sameSnapshots(g.stage, o.stage) {
				return "group " + idString(o.id) + " of node " + idString(h.id) + " has another state, or other sessions"
			}
			if g.drive.Removal.NodeRemoved() {
				return fmt.Sprintf("node %d believes that it was removed from group %d", h.id, o.id)
			}
		}
	}
	return ""
}
