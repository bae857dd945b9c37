package sim

import (
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/connectraft/connect/internal/engine/cluster/membership"
	"github.com/connectraft/connect/internal/engine/cluster/rejoin"
	"github.com/connectraft/connect/internal/engine/identity/replicaid"
	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/engine/raft/drive"
	"github.com/connectraft/connect/internal/engine/raft/replica"
)

// Complete membership changes run the production driver (changer.go). This file injects single configuration changes, including
// those that the driver never requests: with outdated versions, on followers, several at once. It never creates a configuration
// without a quorum of intact disks.

// change is one requested membership change.
type change struct {
	w       *world
	id      uint64
	group   *groupOracle
	version uint64
	conf    *pb.ConfChangeV2
	data    []byte
	at      *group // the replica that received the request
	// done is set for a change that a node has requested. If it did so to rejoin, rejoiner is its replica ID.
	done     func(error)
	rejoiner uint64

	ended, rejected bool
	err             error
	index           uint64 // index of its committed entry, or 0
	effective       bool   // that entry changed the configuration
}

var _ drive.ConfCall = (*change)(nil)

func (c *change) ConfChange() *pb.ConfChangeV2 { return c.conf }
func (c *change) Version() uint64              { return c.version }

// End receives the result from the replica that handled the request.
func (c *change) End(err error, isUnknown bool) {
	c.finish()
	if err == nil && !isUnknown {
		c.applied()
		return
	}
	c.err, c.rejected = membership.StepError(err, isUnknown), !isUnknown
	c.w.trace.say("change %d: %v", c.id, err)
	c.w.trace.note("change refused", c.at.p.h.id, c.group.id, c.id, boolWord(isUnknown))
	if c.rejected && c.effective {
		c.w.violated("membership", "change %d of group %d was rejected (%v), but is committed as entry %d", c.id,
			c.group.id, err, c.index)
	}
	if c.at.drive.Failure() != nil && errors.Is(err, drive.ErrGroupFailed) {
		c.w.followUp(c)
		return
	}
	for _, known := range []error{replica.ErrConflict, replica.ErrChangePending, replica.ErrNoQuorum,
		replica.ErrInvalidChange, replica.ErrNotLeader, replica.ErrTransferFirst,
		replica.ErrOverwritten, drive.ErrRemoved} {
		if isUnknown || errors.Is(err, known) {
			c.w.followUp(c)
			return
		}
	}
	c.w.violated("membership", "change %d of group %d ends with %v", c.id, c.group.id, err)
}

func (c *change) applied() {
	c.w.stats.changes++
	c.w.trace.note("change applied", c.at.p.h.id, c.group.id, c.id, c.index)
	if c.index == 0 || !c.effective {
		c.w.violated("membership", "change %d of group %d is reported as applied, but its index in the log is %d", c.id,
			c.group.id, c.index)
	}
	if c.done == nil {
		c.w.deleteRemoved(c)
	}
	c.w.followUp(c)
}

// followUp requests another change after one has completed, with probability 2/3.
func (w *world) followUp(c *change) {
	if c.done != nil {
		c.done(c.err)
		return
	}
	r := w.rng.check
	if w.healed || w.isSharded() || r.IntN(3) == 0 {
		return
	}
	w.after(w.between(10*time.Millisecond, 500*time.Millisecond), func() {
		if !w.healed {
			w.changeGroup(c.group, r)
		}
	})
}

func (c *change) finish() {
	if c.ended {
		c.w.violated("membership", "change %d of group %d completes twice", c.id, c.group.id)
	}
	c.ended = true
}

// tagBase is the first of the fake member ids that tag changes. No member has such an id, so a tag never
// gets into a membership.
const tagBase = 1 << 40

// tagOf returns the change that produced an entry, or nil for an entry with which Raft leaves a joint configuration.
func (o *groupOracle) tagOf(data []byte) *change {
	for _, m := range namedIn(data) {
		if m.ID > tagBase && !replicaid.JoinedAfterBootstrap(m.ID) {
			return o.w.changes[m.ID-tagBase-1]
		}
	}
	return nil
}

// operate requests one to three changes. It also invites a node, so that a later change may add the node under its replica ID
// instead of its member ID (node/invite.go).
func (w *world) operate(r *rand.Rand) {
	if g, h := w.someGroup(1, r), choose(r, w.hosts...); g != nil && !w.oracle.group(1).used[h.id] {
		g.p.probe(h.id, true, func(rejoin.NodeStatus, error) {})
	}
	for range choose(r, 1, 1, 1, 2, 3) {
		if o := choose(r, w.oracle.groups...); w.usesChanger && r.IntN(4) > 0 {
			w.startRandomChange(o, r)
		} else {
			w.changeGroup(o, r)
		}
	}
}

func (w *world) changeGroup(o *groupOracle, r *rand.Rand) {
	view := o.now()
	if r.IntN(10) == 0 && len(o.configs) > 1 {
		view = &o.configs[len(o.configs)-2]
	}
	steps := w.decide(o, view.state, r)
	if len(steps) == 0 {
		return
	}
	version := view.index
	if r.IntN(5) == 0 && !slices.ContainsFunc(steps, changesVoters) {
		version = 0
	}
	w.ask(o, steps, version, r)
}

func changesVoters(s *pb.ConfChangeSingle) bool {
	return s.GetType() != pb.ConfChangeAddLearnerNode && s.GetType() != pb.ConfChangeUpdateNode
}

// decide chooses a random change.
func (w *world) decide(o *groupOracle, s *pb.ConfState, r *rand.Rand) (steps []*pb.ConfChangeSingle) {
	add := func(kind pb.ConfChangeType, from []uint64) {
		if len(from) == 0 {
			return
		}
		id := from[r.IntN(len(from))]
		others := drive.OtherReplicas(s, id)
		if kind != pb.ConfChangeRemoveNode && len(others) > 0 {
			return // only rejoin.Rejoin adds or promotes a second replica of a member
		}
		for _, one := range append(others, id) { // a member leaves with all its replicas
			steps = append(steps, single(kind, one))
		}
	}
	var fresh []uint64
	for _, h := range w.hosts {
		if !o.used[h.id] && !h.lost {
			fresh = append(fresh, h.replicaID)
		}
	}
	voters, learners := s.GetVoters(), s.GetLearners()
	switch n := r.IntN(20); {
	case n < 6: // add a member
		add(pb.ConfChangeAddLearnerNode, fresh)
		if n < 2 {
			add(pb.ConfChangeAddLearnerNode, fresh)
		}
	case n < 10: // promote a learner
		add(pb.ConfChangeAddNode, learners)
	case n < 13: // replace a voter with a learner
		add(pb.ConfChangeAddNode, learners)
		add(pb.ConfChangeRemoveNode, voters)
	case n < 15:
		add(pb.ConfChangeRemoveNode, voters)
	case n < 16:
		add(pb.ConfChangeRemoveNode, learners)
	case n < 17:
		add(pb.ConfChangeUpdateNode, drive.AllIDs(s))
	case n < 18: // add a voter directly
		add(pb.ConfChangeAddNode, fresh)
	default: // an arbitrary change
		for range 1 + r.IntN(4) {
			add(choose(r, pb.ConfChangeAddNode, pb.ConfChangeAddLearnerNode,
				pb.ConfChangeRemoveNode), slices.Concat(drive.AllIDs(s), fresh))
		}
	}
	return steps
}

func single(kind pb.ConfChangeType, id uint64) *pb.ConfChangeSingle {
	return &pb.ConfChangeSingle{Type: &kind, NodeId: &id}
}

// newChange creates a change with the given steps. Its context holds a unique tag and the given members.
func (w *world) newChange(o *groupOracle, steps []*pb.ConfChangeSingle, version uint64, members ...apply.Member) *change {
	c := &change{w: w, id: uint64(len(w.changes) + 1), group: o, version: version, conf: &pb.ConfChangeV2{Changes: steps}}
	c.conf.Context = apply.AppendMembers(nil, append([]apply.Member{{ID: tagBase + c.id}}, members...))
	c.encode()
	return c
}

func (c *change) encode() {
	var err error
	if c.data, err = proto.Marshal(c.conf); err != nil {
		c.w.violated("membership", "cannot encode a change: %v", err)
	}
}

// submit submits the most recently created change to a replica.
func (c *change) submit(at *group) {
	c.at = at
	c.w.changes = append(c.w.changes, c)
	c.group.asked = append(c.group.asked, c)
	c.w.trace.note("change", at.p.h.id, c.group.id, c.id, c.version)
	c.w.trace.say("change %d, version %d: %v", c.id, c.version, c.conf.GetChanges())
	at.drive.Do(func(core *replica.Replica) { core.ChangeMembers(c) })
}

// ask submits an operator's change to a node, and reports whether it did.
func (w *world) ask(o *groupOracle, steps []*pb.ConfChangeSingle, version uint64, r *rand.Rand) bool {
	var members []apply.Member
	for _, s := range steps {
		if id := s.GetNodeId(); s.GetType() != pb.ConfChangeRemoveNode {
			members = append(members, apply.Member{ID: id, Incarnation: o.incarnationOf(id),
				Address: "host" + idString(replicaid.Member(id)) + "." + idString(uint64(len(w.changes)))})
		}
	}
	c := w.newChange(o, steps, version, members...)
	if r.IntN(10) == 0 {
		c.conf.Transition = pb.ConfChangeTransitionJointImplicit.Enum()
		c.encode()
	}
	at := w.someGroup(o.id, r)
	if at == nil || !w.keepsQuorum(c) {
		return false
	}
	o.startHosts(members)
	c.submit(at)
	return true
}

func (o *groupOracle) startHosts(members []apply.Member) {
	for _, m := range members {
		h := o.w.host(m.ID)
		o.used[h.id] = true
		h.start(o.w.between(0, time.Second))
	}
}

// incarnationOf returns a replica's incarnation for a change: the registered one, or else the one that its node reports.
func (o *groupOracle) incarnationOf(id uint64) uint64 {
	for _, of := range []*groupOracle{o, o.w.oracle.groups[0]} {
		if m, _ := of.now().membership.Member(id); m.Incarnation != 0 {
			return m.Incarnation
		}
	}
	if h := o.w.host(id); !h.hasLost(id) {
		return h.incarnation
	}
	return 0
}

// keepsQuorum reports whether a majority of intact disks remains after the change, whichever
// configuration it is applied to.
func (w *world) keepsQuorum(c *change) bool {
	careless := w.rng.operator.IntN(2) == 0
	for _, s := range c.group.possible() {
		next, err := changed(s, c.data)
		if err != nil {
			continue
		}
		if !majority(next, func(id uint64) bool { return w.counts(id, c.group.id) || careless && w.isUnresponsive(id, c.group.id) }) {
			return false
		}
	}
	return true
}

// isUnresponsive reports whether a replica is gone or has no log yet. Such a replica does not respond to the poll that a leader
// sends before a membership change.
func (w *world) isUnresponsive(id, group uint64) bool {
	h := w.host(id)
	if h.hasLost(id) {
		return h.away == nil || h.away.replicaID != id
	}
	return !h.lost && !h.isDegraded() && h.view(group).last() == 0
}

// isBroken reports whether the host may have lost state that it acknowledged in a group. Corruption that retires its replica
// in one group retires it in all.
func (h *host) isBroken(group uint64) bool {
	return h.lost || h.isDegraded() || h.lacksSnapshot[group] || h.evicted[group]
}

// counts reports whether the host's current replica counts toward a group's quorum: its log is intact and not empty. A joining
// member does not vote until it has received a snapshot.
func (h *host) counts(group uint64) bool {
	v := h.promised[group]
	return !h.isBroken(group) && v != nil && v.last() > 0
}

// counts reports whether a replica counts toward a group's quorum.
func (w *world) counts(id, group uint64) bool {
	h := w.host(id)
	return h.replicaID == id && h.counts(group)
}

// someGroup returns the replica that receives the operator's request, usually the leader.
func (w *world) someGroup(id uint64, r *rand.Rand) *group {
	var all []*group
	var leader *group
	for _, h := range w.hosts {
		if h.proc == nil || !h.proc.opened || h.proc.failed != nil {
			continue
		}
		g := h.proc.group(id)
		if g.core() == nil {
			continue
		}
		all = append(all, g)
		if g.role() == raft.StateLeader && (leader == nil || leader.term < g.term) {
			leader = g
		}
	}
	if leader != nil && r.IntN(10) > 0 {
		return leader
	}
	if len(all) == 0 {
		return nil
	}
	return all[r.IntN(len(all))]
}

// move makes a leader transfer its leadership to a random member. Sometimes the leader loses its
// connections meanwhile.
func (w *world) move(f fault, r *rand.Rand) {
	id := uint64(1 + r.IntN(len(w.oracle.groups)))
	g := w.someGroup(id, r)
	if g == nil {
		return
	}
	targets := drive.AllIDs(w.oracle.group(id).now().state)
	to := targets[r.IntN(len(targets))]
	g.note("transfer", to)
	if r.IntN(3) == 0 {
		f.kind, f.node = choose(r, faultIsolate, faultOneWay), g.p.h.id
		w.after(w.between(0, 10*time.Millisecond), func() {
			if !w.healed {
				w.injectLinks(f, r)
			}
		})
	}
	g.requestTransfer(to)
}

// transfer is a requested leadership transfer.
type transfer struct {
	to    uint64
	term  uint64 // the term in which it started
	ticks int    // ticks since it started
	// changing is set if a membership change was in progress when it started.
	changing bool
}

func (g *group) requestTransfer(to uint64) {
	asked := &transfer{to: to}
	g.drive.Do(func(core *replica.Replica) { asked.term = core.Status().Term })
	g.drive.Transfer(to, func(err error) { g.endTransfer(asked, err) })
	g.drive.Do(func(*replica.Replica) {
		if asked.to != 0 {
			g.transfer = asked
			asked.changing = g.w.oracle.group(g.id).isChanging(g.drive.Core())
			g.w.stats.reached.add(transferInChange, asked.changing)
		}
	})
}

// endTransfer checks the result of a transfer, which a leader may reject.
func (g *group) endTransfer(t *transfer, err error) {
	g.note("transferred", t.to, boolWord(err == nil))
	to := t.to
	t.to = 0
	if g.transfer == t {
		g.transfer = nil
	}
	if err == nil {
		g.w.stats.transfers++
		g.w.stats.reached.add(transferredInChange, t.changing)
		g.checkTransferTarget(to, t.term)
	}
}

// checkTransferTarget checks that the reported successor has been the leader since the transfer started.
// Another node may lead by now.
func (g *group) checkTransferTarget(to, since uint64) {
	leaders, s := g.w.oracle.group(g.id).leaders, g.drive.Core().Status()
	for term := since + 1; term <= s.Term; term++ {
		if leaders[term].node == to {
			return
		}
	}
	g.w.violated("transfer", "node %d, group %d: node %d is reported as the new leader, but the leader is node %d",
		g.p.h.id, g.id, to, s.Leader)
}

// tickTransfer checks a transfer against its limit of two election timeouts. The result comes with the
// next Ready, which the event loop does not collect while the Ready channel is full. Ticks still count
// during that time, so the core must have ended the transfer by the first tick after it.
func (g *group) tickTransfer() {
	t := g.transfer
	if t == nil || g.core() == nil {
		return
	}
	t.ticks++
	if g.p.loop.QueuedAppends() < int64(g.w.plan.config.readyQuota) && t.ticks > 2*g.w.plan.config.electionTicks+2 {
		g.w.violated("transfer", "node %d, group %d: a transfer to node %d has not ended for %d ticks",
			g.p.h.id, g.id, t.to, t.ticks)
	}
}

// removeLost removes permanently lost members, as an operator must.
func (w *world) removeLost() {
	for _, o := range w.oracle.groups {
		s := o.now().state
		if len(s.GetVotersOutgoing()) > 0 {
			continue
		}
		var steps []*pb.ConfChangeSingle
		for _, id := range drive.AllIDs(s) {
			if w.host(id).lost {
				steps = append(steps, single(pb.ConfChangeRemoveNode, id))
			}
		}
		if len(steps) > 0 {
			w.ask(o, steps, o.now().index, w.rng.check)
		}
	}
}
