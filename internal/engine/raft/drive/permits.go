package drive

import (
	"cmp"
	"math"

	"go.etcd.io/raft/v3"

	"github.com/connectraft/connect/internal/engine/raft/replica"
)

// This file implements the permit messages, and the leader's choice of the next member to take a blocking snapshot.
// blockingsnapshot.go describes the protocol.

// The values of PermitMessage.Kind. They are part of the peer protocol.
const (
	permitRequest = "ask"    // requests a permit; a non-leader responds with permitWait
	permitRenew   = "hold"   // reports a snapshot in progress, with or without a permit
	permitRelease = "end"    // reports that the sender has caught up, or no longer needs a permit
	permitGrant   = "permit" // grants a permit
	permitWait    = "wait"   // responds without granting a permit
	permitGoFirst = "first"  // instructs a follower to take a snapshot before the leader does
)

// PermitMessage coordinates blocking snapshots between two members. Delivery is best effort.
type PermitMessage struct {
	Kind string `json:"kind"`
	Term uint64 `json:"term"`
	// RequestedAt is when the request was sent, on the requester's clock. The response echoes it.
	RequestedAt int64 `json:"asked,omitempty"`
	// SnapshotIndex is the index of the sender's last blocking snapshot.
	SnapshotIndex uint64 `json:"since,omitempty"`
	// Duration is the sender's estimate of the pause for writing the state, in nanoseconds.
	Duration int64 `json:"lasts,omitempty"`
	// CopyDuration is its estimate of the pause for a copy.
	CopyDuration int64 `json:"copy,omitempty"`
}

// HandlePermitMessage posts a message from another member to the event loop, which continues in stepPermit.
func (d *Driver) HandlePermitMessage(from uint64, n PermitMessage) {
	d.Do(func(*replica.Replica) { d.stepPermit(from, n) })
}

func (d *Driver) stepPermit(from uint64, n PermitMessage) {
	if d.core == nil || d.Failure() != nil {
		return
	}
	c := &d.permit
	now, timeout, status := d.Node.Peers.Ticks(), int64(d.Node.ElectionTicks), d.core.Status()
	c.peerDuration = cmp.Or(n.Duration, c.peerDuration)
	p := d.permits()
	if c.newestOf == nil {
		c.newestOf = map[uint64]uint64{}
	}
	c.newestOf[from] = n.SnapshotIndex
	d.adoptEstimate(n)
	switch n.Kind {
	case permitRequest:
		response := permitWait
		// A requester in a different term would ignore the permit, and the unused permit would delay the other members.
		if d.IsLeader() && n.Term == status.Term && !d.inBlockingSnapshot() {
			if granted := p.request(from, n.SnapshotIndex, now, timeout, d.permitsMax()); granted {
				response = permitGrant
			}
		}
		d.sendPermitMessage(from, response, n.RequestedAt)
	case permitRenew:
		if d.IsLeader() {
			p.renew(from, now, timeout)
			d.sendPermitMessage(from, permitWait, n.RequestedAt)
		}
	case permitRelease:
		p.release(from)
	case compactionRequest:
		d.grantCompaction(from, n.RequestedAt)
	case compactionGrant:
		d.acceptCompactionLease(n.RequestedAt)
	case permitGoFirst:
		d.RequestSnapshot(func(uint64, error) {})
	case permitGrant, permitWait:
		if from != status.Leader || n.Term != status.Term {
			return
		}
		c.respondedAt = now
		d.readForwardTarget.Store(from)
		// Ignore a delayed grant. Its age is measured from the request, so a permit always expires here before it does on the
		// leader.
		fresh := d.Node.Clock.Now().Elapsed-n.RequestedAt < int64(d.Node.ElectionTimeout()/2)
		if n.Kind != permitGrant || !fresh {
			return
		}
		if d.blocking.phase == phaseDue {
			d.enterPhase(phaseDraining)
			c.grantedAt = max(1, now)
			d.renewPermit()
		}
	}
}

// permitsMax returns the maximum number of concurrent permits: the number of failures that the group tolerates, minus the
// unreachable voters. The minimum is 1, which is safe because a permit holder still acknowledges appends.
func (d *Driver) permitsMax() int {
	least := len(AllIDs(d.core.Members()))
	for _, voters := range [][]uint64{d.core.Members().GetVoters(), d.core.Members().GetVotersOutgoing()} {
		if len(voters) == 0 {
			continue
		}
		unreachable := 0
		for _, id := range voters {
			if id != d.Node.ID() && !d.Node.Peers.Alive(id) {
				unreachable++
			}
		}
		least = min(least, (len(voters)-1)/2-unreachable)
	}
	return max(1, least)
}

// permits returns the permit table for the current leadership.
func (d *Driver) permits() *permitTable {
	p, timeout := d.permit.table.forLeadership(d.LeaderSince.Load()), int64(d.Node.ElectionTicks)
	// The limit ignores copyPause, because the holder may be unable to copy. peerDuration may be old, so it only raises the limit.
	p.stuckAfter = max(stuckTimeouts*timeout, stuckFactor*d.permit.peerDuration/int64(d.Node.Tick))
	if pause := int64(d.blocking.writePause); pause != 0 {
		p.stuckAfter = max(hungTimeouts*timeout, stuckFactor*pause/int64(d.Node.Tick))
	}
	return p
}

func (d *Driver) sendPermitMessage(to uint64, kind string, requestedAt int64) {
	s := &d.blocking
	d.SnapshotSender.SendPermitMessage(to, PermitMessage{Kind: kind, Term: d.core.Status().Term, RequestedAt: requestedAt,
		SnapshotIndex: s.newest, Duration: int64(s.writePause), CopyDuration: int64(s.copyPause)})
}

func (d *Driver) broadcastPermitMessage(kind string) {
	for _, id := range AllIDs(d.core.Members()) {
		if id != d.Node.ID() {
			d.sendPermitMessage(id, kind, d.Node.Clock.Now().Elapsed)
		}
	}
}

// renewPermit notifies the leader that this member's blocking snapshot is still in progress.
func (d *Driver) renewPermit() {
	d.permit.announced = true
	if leader := d.Leader.Load(); leader != raft.None && leader != d.Node.ID() {
		d.sendPermitMessage(leader, permitRenew, d.Node.Clock.Now().Elapsed)
	}
}

// permitTimeouts is the lifetime of a permit in election timeouts, unless it is renewed. It is generous because early
// expiry lets pauses overlap, while late expiry only delays a snapshot.
const permitTimeouts = 3

// If a state machine hangs during a snapshot, its node keeps renewing the permit. So a permit blocks other members for at
// most stuckFactor times the expected pause, with a minimum of hungTimeouts election timeouts. If the pause is unknown, the
// limit is stuckTimeouts election timeouts.
const (
	stuckTimeouts = 60
	stuckFactor   = 4
	hungTimeouts  = 10
)

// permitTable is the leader's record of the members that hold or are waiting for a permit. Times are in the leader's ticks.
//
// Holders renew their permits on every tick. The table is not replicated, so a new leader grants no permits for one
// election timeout, during which the renewals rebuild the table.
type permitTable struct {
	leaderSince int64                    // when this node became the leader
	grantedAt   map[uint64]int64         // by holder
	expiresAt   map[uint64]int64         // by holder
	stuckAfter  int64                    // age at which a permit stops blocking other members
	waiting     map[uint64]waitingMember // by member
}

// waitingMember is a member's last request for a permit.
type waitingMember struct {
	at     int64
	newest uint64 // index of the member's last blocking snapshot
}

// forLeadership returns p, after resetting it if it belongs to an earlier leadership.
func (p *permitTable) forLeadership(leaderSince int64) *permitTable {
	if p.expiresAt == nil || p.leaderSince != leaderSince {
		*p = permitTable{leaderSince: leaderSince, grantedAt: map[uint64]int64{}, expiresAt: map[uint64]int64{}, stuckAfter: math.MaxInt64,
			waiting: map[uint64]waitingMember{}}
	}
	return p
}

// request records a member's request, and reports whether a permit is granted. At most limit members hold a permit at a
// time. The member with the lowest snapshotIndex has priority.
func (p *permitTable) request(from, snapshotIndex uint64, now, timeout int64, limit int) bool {
	_, isWaiting := p.waiting[from]
	if !isWaiting {
		p.grantedAt[from] = now // the member's previous snapshot is finished, even if its release has not arrived
	}
	p.waiting[from] = waitingMember{now, snapshotIndex}
	if now < p.expiresAt[from] {
		// The member already holds a permit. The grant was lost or is in flight, or the member has restarted.
		until := p.expiresAt[from]
		delete(p.expiresAt, from)
		if p.held(now) < limit {
			p.expiresAt[from] = until
			p.grant(from, now, timeout)
			return true
		}
		if isWaiting { // the earlier grant may still arrive, so it counts until it is too old to be accepted
			p.expiresAt[from] = min(until, now+timeout)
			return false
		}
	}
	if now < p.leaderSince+timeout {
		return false
	}
	ahead := p.held(now)
	for id, a := range p.waiting {
		if id != from && now-a.at < timeout/2 && a.newest < snapshotIndex && now >= p.expiresAt[id] {
			ahead++
		}
	}
	if ahead >= limit {
		return false
	}
	p.grant(from, now, timeout)
	return true
}

// grant issues or extends a member's permit.
func (p *permitTable) grant(to uint64, now, timeout int64) {
	if now >= p.expiresAt[to] {
		p.grantedAt[to] = now
	}
	p.expiresAt[to] = now + permitTimeouts*timeout
}

// renew extends a member's permit, or records a snapshot that started without one.
func (p *permitTable) renew(holder uint64, now, timeout int64) {
	delete(p.waiting, holder)
	p.grant(holder, now, timeout)
}

// release removes a member's permit and request.
func (p *permitTable) release(holder uint64) {
	delete(p.expiresAt, holder)
	delete(p.waiting, holder)
}

// held counts the permits that are neither expired nor stuck.
func (p *permitTable) held(now int64) (n int) {
	for id, until := range p.expiresAt {
		if now < until && now-p.grantedAt[id] < p.stuckAfter {
			n++
		}
	}
	return n
}

// leaderMustWait reports whether the leader must defer its own snapshot: the table is still being rebuilt, a waiting
// member's snapshot is no newer than snapshotIndex, or a member holds a permit.
func (p *permitTable) leaderMustWait(self, snapshotIndex uint64, now, timeout int64) bool {
	if now < p.leaderSince+timeout {
		return true
	}
	for id, a := range p.waiting {
		if id != self && now-a.at < timeout/2 && a.newest <= snapshotIndex {
			return true
		}
	}
	return p.held(now) > 0
}

// successorLagMax is the maximum lag, in entries, of the target of transferForSnapshot.
const successorLagMax = 1000

// transferForSnapshot transfers leadership if the leader is next to take a blocking snapshot, or is already writing one.
func (d *Driver) transferForSnapshot(now int64) {
	c, timeout := &d.permit, int64(d.Node.ElectionTicks)
	if c.transferredAt != 0 && now-c.transferredAt < retryTimeouts*timeout {
		return // the last transfer has failed; other members may get permits meanwhile
	}
	p := d.permits()
	if d.blocking.phase == phaseDue && !d.leaderIsNext(p, now) {
		return
	}
	to := d.core.HandOverTo(func(id uint64) uint64 { return d.successorRank(p, id, now) })
	if to == 0 {
		return
	}
	delete(p.waiting, d.Node.ID())
	c.transferredAt, c.respondedAt = now, now
	d.Logger.Info("transferring leadership to take a blocking snapshot", "to", to)
}

// leaderIsNext reports whether the leader itself is the next member to write a snapshot.
func (d *Driver) leaderIsNext(p *permitTable, now int64) bool {
	c, self, snapshotIndex := &d.permit, d.Node.ID(), d.blocking.newest
	p.waiting[self] = waitingMember{now, snapshotIndex}
	d.broadcastPermitMessage(permitRequest) // the responses carry each member's pause and snapshot index
	if p.leaderMustWait(self, snapshotIndex, now, int64(d.Node.ElectionTicks)) {
		c.respondedAt = now
		return false
	}
	if now-c.dueAt < 2 {
		return false // wait for the responses
	}
	followerFirst := d.blocking.expectedPause() == 0 || d.blocking.demand.isRequested
	if c.sentGoFirst || !followerFirst {
		return true
	}
	// Let a follower take its snapshot first. That measures the pause, and gives the next leader a snapshot to send to a
	// joining member.
	for _, id := range OtherVoters(d.core.Members(), self) {
		if d.successorRank(p, id, now) != 0 {
			c.sentGoFirst, c.respondedAt = true, now
			c.dueAt = now // gives the follower time to request a permit
			d.sendPermitMessage(id, permitGoFirst, 0)
			return false
		}
	}
	return true
}

// successorRank ranks a member as the target of transferForSnapshot. Higher is better, and 0 means ineligible.
func (d *Driver) successorRank(p *permitTable, id uint64, now int64) uint64 {
	last, hasResponded := d.permit.newestOf[id]
	reached, _ := d.core.MatchIndex(id)
	if !hasResponded || now < p.expiresAt[id] || !d.Node.Peers.Alive(id) || reached+successorLagMax < d.Commit.Load() {
		return 0
	}
	if d.Node.Peers.AvoidsLeading(id) {
		return 1
	}
	return last + 2
}
