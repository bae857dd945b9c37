package drive

import (
	"slices"
	"sync/atomic"

	"go.etcd.io/raft/v3"

	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/engine/raft/replica"
)

// dispatcher delivers clients' calls to a shard, wherever its replicas are. Every node has a dispatcher for each shard. A
// dispatcher runs as a Driver without a core, a log or a state machine. It outlives local replicas, so calls and sessions survive
// a move.
//
// A command goes to the local replica if that is the leader, and a read if it is current. All other calls are forwarded to the
// leader (forward.go). Call.Group is always the dispatcher, and Call.replica is set while the local replica holds the call.
//
// Invariants:
//
//   - A command is sent again only if it was certainly not applied, or by its session (Call.resubmit). So a stale shard map can
//     delay a command, but cannot duplicate it.
//   - Commands without Call.Retry are delivered in order, and at most once.
//   - The dispatcher's Limiter bounds the queued calls.
type dispatcher struct {
	group *Group
	// lookup returns this node's replica of a group, or nil.
	lookup func(id uint64) *Group
	// queue holds the calls that are waiting for a reachable leader. The event loop owns it.
	queue []*Call
	// ordered counts the commands without Call.Retry in the inbox and the queue. Later commands must not overtake them.
	ordered atomic.Int64
}

// NewDispatcher returns the dispatcher of a shard. g needs only ID, Node, Logger, Events and Limiter. lookup returns this node's
// replica of a group, or nil. No event loop may be running yet.
func NewDispatcher(g *Group, l *Loop, lookup func(id uint64) *Group) *Driver {
	g.initParts()
	g.dispatcher = &dispatcher{group: g, lookup: lookup}
	g.Applier = &Applier{group: g}
	g.Applier.membership.Store(&apply.Membership{})
	g.Started.Store(true)
	if g.Node.dispatchers == nil {
		g.Node.dispatchers = map[uint64]*Group{}
	}
	g.Node.dispatchers[g.ID] = g
	d := &Driver{Group: g, loop: l}
	l.addAwake(d)
	return d
}

// IsDispatcher reports whether g is the dispatcher of a shard instead of a replica.
func (g *Group) IsDispatcher() bool { return g.dispatcher != nil }

// IsCurrent reports whether a shard's replica should serve clients: it is the leader, or a voter that has caught up. An outgoing
// voter is not current, so it stops taking reads before the leader stops replicating to it. The shard map reveals a removal that the
// replica has missed. The result affects only latency, because the replica still enforces the level of each read.
func (g *Group) IsCurrent() bool {
	if g.Stopped() || g.Removal.NodeRemoved() || g.Rebuilder.IsActive() {
		return false
	}
	// A replica with a stalled disk cannot publish a new term. A healthy one learns the term from the election, before the gossip.
	s, _ := g.Node.ShardMap().Shard(g.ID)
	if s.Leader != raft.None && s.Term > g.Term.Load() {
		return false
	}
	if g.IsLeader() {
		return true
	}
	self, applied := g.Node.ID(), g.Applier.Membership()
	if s.Version > applied.Version && !slices.Contains(s.Voters, self) {
		return false
	}
	return g.CaughtUp.Load() && slices.Contains(applied.ConfState.GetVoters(), self)
}

// currentReplica returns the local replica of a dispatcher's shard, or nil if there is no current one.
func (r *dispatcher) currentReplica() *Group {
	if local := r.lookup(r.group.ID); local != nil && local.IsCurrent() {
		return local
	}
	return nil
}

// dispatchCall accepts an admitted call. If the local replica can take it, the call bypasses the dispatcher's queue.
func (r *dispatcher) dispatchCall(c *Call) {
	if !c.isOrdered() || r.ordered.Load() == 0 {
		if delivered := deliverLocally(r.currentReplica(), c); delivered {
			return
		}
	}
	if c.isOrdered() {
		r.ordered.Add(1)
	}
	if !r.group.Events.Post(Event{Kind: EventCommand, Call: c}) {
		c.Finish(Result{}, ErrClosed)
	}
}

// deliverLocally passes a dispatched call to the current replica, which may be nil. It reports false if the call must be forwarded.
func deliverLocally(local *Group, c *Call) bool {
	if local == nil {
		return false
	}
	isRead := c.ResponseMemory.IsRead
	followerMayServe := isRead && local.BlockedBySnapshotFor() == 0 && !local.withholdsRead(c)
	if !local.IsLeader() && !followerMayServe {
		return false
	}
	c.replica = local
	switch err := local.checkDispatched(c); {
	case err != nil:
		c.Claim() // lets Finish resubmit a session command whose earlier attempt has an unknown outcome
		c.Finish(Result{}, err)
	case isRead:
		local.Read(c)
	default:
		local.Propose(c)
	}
	return true
}

// checkDispatched is Check for a call that comes from a dispatcher or from another node.
func (g *Group) checkDispatched(c *Call) error {
	if err := g.Check(c, !c.ResponseMemory.IsRead); err != nil || g.CheckShardCall == nil {
		return err
	}
	return g.CheckShardCall(c)
}

// redispatch is called when the local replica has finished a dispatched call. If the replica could not serve the call, redispatch
// returns it to the dispatcher and reports true. Otherwise it returns the call's error.
func (c *Call) redispatch(err error) (bool, error) {
	c.replica = nil
	if !isNotLeaderReply(replyOf(err)) || c.Group.Stopped() || c.Withdrawn() {
		return false, err
	}
	if c.isOrdered() {
		return false, &NotLeaderError{Leader: c.Group.Leader.Load()}
	}
	c.Unclaim()
	c.Group.retry([]replica.Proposal{c})
	return true, nil
}

// isOrdered reports whether c is a command that must keep its position among the commands of its caller.
func (c *Call) isOrdered() bool { return !c.Retry && !c.ResponseMemory.IsRead }

// isStranded reports whether a dispatched call is waiting on a replica that is no longer current. The replica drops it like a canceled
// call, and Finish then redispatches it.
func (c *Call) isStranded() bool { return c.replica != nil && !c.replica.IsCurrent() }

// holder returns the group that is processing the call.
func (c *Call) holder() *Group {
	if c.replica != nil {
		return c.replica
	}
	return c.Group
}

// stepDispatcher is Step for a dispatcher. Rejected calls wait for a tick or a new leader, so that a stale map causes no busy loop.
func (d *Driver) stepDispatcher(in *Input) {
	d.retries = append(d.retries, in.retries...)
	if changed := d.updateLeader(); changed {
		d.queueRetries()
	}
	for _, p := range in.calls {
		d.dispatcher.queue = append(d.dispatcher.queue, p.(*Call))
	}
	d.deliverQueued()
}

// tickDispatcher is tick for a dispatcher.
func (d *Driver) tickDispatcher() {
	if local := d.dispatcher.lookup(d.ID); local != nil {
		// The sweep finds canceled and stranded reads, even if the replica is quiesced.
		local.Applier.scheduleSweep()
		d.Applier.applied.Store(max(d.Applier.Applied(), local.Applier.Applied())) // for Call.withdrawnError
	}
	d.updateLeader()
	d.queueRetries()
	d.failQueued((*Call).Withdrawn, ErrNoLeader)
	d.deliverQueued()
}

// queueRetries queues all calls that await a retry, because a dispatcher has no WriteCapacity to limit them.
func (d *Driver) queueRetries() {
	for _, p := range d.takeRetries() {
		d.dispatcher.queue = append(d.dispatcher.queue, p.(*Call))
	}
}

// failQueued fails the calls in the dispatcher's queue that match.
func (d *Driver) failQueued(match func(*Call) bool, err error) {
	d.dispatcher.queue = slices.DeleteFunc(d.dispatcher.queue, func(c *Call) bool {
		if !match(c) {
			return false
		}
		d.dispatcher.ordered.Add(-countOrdered(c))
		c.Finish(Result{}, err)
		return true
	})
}

// updateLeader publishes the shard's leader in the dispatcher's View, and reports whether it has changed. A current replica learns of a
// new leader earlier than the shard map does.
//
// The dispatcher need not wake a quiesced shard whose leader has died. The followers wake when that node's heartbeats stop.
func (d *Driver) updateLeader() (changed bool) {
	leader := raft.None
	if local := d.dispatcher.currentReplica(); local != nil {
		leader = local.Leader.Load()
	} else if s, _ := d.Node.ShardMap().Shard(d.ID); d.Node.Peers.Alive(s.Leader) {
		leader = s.Leader
	}
	if leader == d.Leader.Load() {
		return false
	}
	d.LeaderSince.Store(d.Node.Peers.Ticks()) // before Leader, as in publishLeader
	d.Leader.Store(leader)
	if d.Observer != nil {
		d.Observer.Emit(Notification{Kind: LeaderChanged, Peer: leader})
	}
	return true
}

// deliverQueued passes the queued calls to the local replica or to the leader. Calls that cannot be sent stay queued.
func (d *Driver) deliverQueued() {
	r, leader := d.dispatcher, d.Leader.Load()
	if len(r.queue) == 0 || leader == raft.None || d.Node.MissedHeartbeats(leader) {
		return
	}
	ordered, local := countOrdered(r.queue...), d.dispatcher.currentReplica()
	var reads []*Call
	commands := r.queue[:0]
	for _, c := range r.queue {
		switch delivered := deliverLocally(local, c); {
		case delivered:
		case c.ResponseMemory.IsRead:
			reads = append(reads, c)
		default:
			commands = append(commands, c)
		}
	}
	r.queue = slices.Concat(d.sendCalls(leader, KindForward, commands), d.sendCalls(leader, KindQuery, reads))
	for _, c := range r.queue {
		c.Unclaim()
	}
	r.ordered.Add(countOrdered(r.queue...) - ordered)
}

func countOrdered(calls ...*Call) (n int64) {
	for _, c := range calls {
		if c.isOrdered() {
			n++
		}
	}
	return n
}

// membershipError is Group.membershipError for a dispatcher. A node may dispatch calls while it is a member of group 1.
func (r *dispatcher) membershipError() error {
	first := r.lookup(apply.FirstGroup)
	if first == nil {
		return ErrNoLeader
	}
	return first.membershipError()
}
