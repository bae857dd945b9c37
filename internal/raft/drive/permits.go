package drive

import (
	"math"

	"go.etcd.io/raft/v3"

	"github.com/connectraft/connect/internal/raft/replica"
)

// The members exchange notes about their standstills, and the leader decides which member is next. blockingsnapshot.go has the rules.

// The values of PermitMessage.Kind. They are part of the peer protocol.
const (
	permitRequest = "ask"    // the sender wants a permit; a receiver that does not lead answers with permitWait
	permitRenew   = "hold"   // the sender uses its permit, or goes on without one
	permitRelease = "end"    // the sender has written its snapshot and caught up, or does not need to
	permitGrant   = "permit" // the leader answers that the receiver has a permit
	permitWait    = "wait"   // any other answer
	permitGoFirst = "first"  // the leader does not know how long a standstill takes, and asks the receiver to write first
)

// PermitMessage is a message between two members about their standstills. It may be lost.
type PermitMessage struct {
	Kind          string `json:"kind"`
	Term          uint64 `json:"term"`
	RequestedAt   int64  `json:"asked,omitempty"` // when the question was sent, by the clock of its sender; the answer repeats it
	SnapshotIndex uint64 `json:"since,omitempty"` // the index of the sender's last snapshot in a standstill
	Duration      int64  `json:"lasts,omitempty"` // how long a standstill takes, in ns, as far as the sender knows
}

// HandlePermitMessage gives a note of another member to the event loop.
func (d *Driver) HandlePermitMessage(from uint64, n PermitMessage) {
	d.Do(func(*replica.Replica) { d.stepPermit(from, n) })
}

func (d *Driver) stepPermit(from uint64, n PermitMessage) {
	if d.core == nil || d.Failure() != nil {
		return
	}
	c, s := &d.permit, &d.blocking
	now, timeout, status := d.Node.Peers.Ticks(), int64(d.Node.ElectionTicks), d.core.Status()
	p := d.permits()
	if c.newestOf == nil {
		c.newestOf = map[uint64]uint64{}
	}
	c.newestOf[from] = n.SnapshotIndex
	if n.Duration != 0 && !s.measured.Load() && s.duration.Swap(n.Duration) == 0 && s.phase.Load() == phaseDue {
		d.ApplyStage.Enqueue(Task{snapshot: true}) // it may need no permit
	}
	switch n.Kind {
	case permitRequest:
		answer := permitWait
		// A member that does not know this leader cannot use a permit, and must not keep the others waiting.
		if d.IsLeader() && n.Term == status.Term && !d.inBlockingSnapshot() && p.request(from, n.SnapshotIndex, now, timeout, d.permitsMax()) {
			answer = permitGrant
		}
		d.sendPermitMessage(from, answer, n.RequestedAt)
	case permitRenew:
		if d.IsLeader() {
			p.renew(from, now, timeout)
			d.sendPermitMessage(from, permitWait, n.RequestedAt)
		}
	case permitRelease:
		p.release(from)
	case permitGoFirst:
		d.RequestSnapshot(func(uint64, error) {})
	case permitGrant, permitWait:
		if from != status.Leader || n.Term != status.Term {
			return
		}
		c.respondedAt = now
		d.readForwardTarget.Store(from)
		// The leader counts the permit from a later moment on than this node, and for twice as long.
		fresh := d.Node.Clock.Now().Elapsed-n.RequestedAt < int64(d.Node.ElectionTimeout()/2)
		if n.Kind == permitGrant && fresh && s.phase.CompareAndSwap(phaseDue, phaseDraining) {
			c.grantedAt = max(1, now)
			d.renewPermit()
		}
	}
}

// permitsMax returns how many members may hold a permit at a time: as many as a majority can do without, less the voters that
// are unreachable. It is at least one, because the other members answer meanwhile.
func (d *Driver) permitsMax() int {
	least := len(AllIDs(d.core.Members()))
	for _, voters := range [][]uint64{d.core.Members().GetVoters(), d.core.Members().GetVotersOutgoing()} {
		if len(voters) == 0 {
			continue
		}
		silent := 0
		for _, id := range voters {
			if id != d.Node.ID() && !d.Node.Peers.Alive(id) {
				silent++
			}
		}
		least = min(least, (len(voters)-1)/2-silent)
	}
	return max(1, least)
}

// permits returns the permits of the present leadership.
func (d *Driver) permits() *permitTable {
	p, timeout := d.permit.table.forLeadership(d.LeaderSince.Load()), int64(d.Node.ElectionTicks)
	p.stuckAfter = stuckTimeouts * timeout
	if lasts := d.blocking.duration.Load(); lasts != 0 {
		p.stuckAfter = max(hungTimeouts*timeout, stuckFactor*lasts/int64(d.Node.Tick))
	}
	return p
}

func (d *Driver) sendPermitMessage(to uint64, kind string, asked int64) {
	s := &d.blocking
	d.SnapshotSender.SendPermitMessage(to, PermitMessage{Kind: kind, Term: d.core.Status().Term, RequestedAt: asked, SnapshotIndex: s.newest.Load(),
		Duration: s.duration.Load()})
}

func (d *Driver) broadcastPermitMessage(kind string) {
	for _, id := range AllIDs(d.core.Members()) {
		if id != d.Node.ID() {
			d.sendPermitMessage(id, kind, d.Node.Clock.Now().Elapsed)
		}
	}
}

// renewPermit tells the leader that this member is still in its standstill.
func (d *Driver) renewPermit() {
	d.permit.announced = true
	if leader := d.Leader.Load(); leader != raft.None && leader != d.Node.ID() {
		d.sendPermitMessage(leader, permitRenew, d.Node.Clock.Now().Elapsed)
	}
}

// permitTimeouts is for how many election timeouts a permit lasts unless it is renewed. A permit that expires too early stops a
// part of the service; one that expires late costs nothing.
const permitTimeouts = 3

// A state machine may hang while it writes its snapshot, and its node keeps renewing the permit. So a permit blocks other members
// only for a limited time: stuckFactor times the duration of a standstill, but at least hungTimeouts election timeouts; or
// stuckTimeouts while the duration is unknown.
const (
	stuckTimeouts = 60
	stuckFactor   = 4
	hungTimeouts  = 10
)

// permitTable is the leader's record of the members that hold a permit or wait for one. Times are ticks of the leader's node.
//
// A permit expires unless its holder renews it, which it does with every tick. A new leader knows of no permits, so it grants
// none for an election timeout, in which the holders renew theirs.
type permitTable struct {
	leaderSince int64                    // when the leadership began
	grantedAt   map[uint64]int64         // by holder
	expiresAt   map[uint64]int64         // by holder
	stuckAfter  int64                    // for how many ticks a permit blocks other members
	waiting     map[uint64]waitingMember // by member
}

// waitingMember is a member's last request for a permit.
type waitingMember struct {
	at     int64
	newest uint64 // index of the member's last snapshot in a standstill
}

// forLeadership returns the table of the leadership that began at a tick. It empties the table of an earlier leadership.
func (p *permitTable) forLeadership(began int64) *permitTable {
	if p.expiresAt == nil || p.leaderSince != began {
		*p = permitTable{leaderSince: began, grantedAt: map[uint64]int64{}, expiresAt: map[uint64]int64{}, stuckAfter: math.MaxInt64,
			waiting: map[uint64]waitingMember{}}
	}
	return p
}

// request records a member's request, and reports whether the member has a permit now. At most spare members hold one at a time.
// The member with the oldest snapshot comes first; since is the index of this member's last one.
func (p *permitTable) request(from, since uint64, now, timeout int64, spare int) bool {
	if _, isWaiting := p.waiting[from]; !isWaiting {
		p.grantedAt[from] = now // the member's previous snapshot is finished, even if its release has not arrived
	}
	p.waiting[from] = waitingMember{now, since}
	if now < p.expiresAt[from] {
		// The answer was lost, or is on its way; or the member has started again since it wrote one without a permit.
		until := p.expiresAt[from]
		delete(p.expiresAt, from)
		if p.held(now) < spare {
			p.expiresAt[from] = until
			p.grant(from, now, timeout)
			return true
		}
	}
	if now < p.leaderSince+timeout {
		return false
	}
	before := p.held(now)
	for id, a := range p.waiting {
		if id != from && now-a.at < timeout/2 && a.newest < since && now >= p.expiresAt[id] {
			before++
		}
	}
	if before >= spare {
		return false
	}
	p.grant(from, now, timeout)
	return true
}

// grant gives a member a permit, or prolongs the one that it holds.
func (p *permitTable) grant(to uint64, now, timeout int64) {
	if now >= p.expiresAt[to] {
		p.grantedAt[to] = now
	}
	p.expiresAt[to] = now + permitTimeouts*timeout
}

// renew notes that a member still needs its permit, or writes its snapshot without one.
func (p *permitTable) renew(holder uint64, now, timeout int64) {
	delete(p.waiting, holder)
	p.grant(holder, now, timeout)
}

// release takes a permit back.
func (p *permitTable) release(holder uint64) {
	delete(p.expiresAt, holder)
	delete(p.waiting, holder)
}

// held counts the permits, except those of members whose state machine seems to hang.
func (p *permitTable) held(now int64) (n int) {
	for id, until := range p.expiresAt {
		if now < until && now-p.grantedAt[id] < p.stuckAfter {
			n++
		}
	}
	return n
}

// leaderMustWait reports whether the leader has to wait: another member holds a permit, or waits with a snapshot that is no newer than
// the leader's, at index since; or the leadership is too young to know.
func (p *permitTable) leaderMustWait(self, since uint64, now, timeout int64) bool {
	if now < p.leaderSince+timeout {
		return true
	}
	for id, a := range p.waiting {
		if id != self && now-a.at < timeout/2 && a.newest <= since {
			return true
		}
	}
	return p.held(now) > 0
}

// successorLagMax is how many entries a member may lack and still be given the leadership for the sake of a snapshot.
const successorLagMax = 1000

// transferForSnapshot transfers the leadership of a member whose snapshot is due, once no other member comes first, or that is
// writing one already.
func (d *Driver) transferForSnapshot(now int64) {
	c, timeout := &d.permit, int64(d.Node.ElectionTicks)
	if c.transferredAt != 0 && now-c.transferredAt < retryTimeouts*timeout {
		return // the last transfer has failed; other members may get permits meanwhile
	}
	p := d.permits()
	if d.blocking.phase.Load() == phaseDue && !d.leaderIsNext(p, now) {
		return
	}
	to := d.core.HandOverTo(func(id uint64) uint64 { return d.successorRank(p, id, now) })
	if to == 0 {
		return
	}
	delete(p.waiting, d.Node.ID())
	c.transferredAt, c.respondedAt = now, now
	d.Log.Info("a snapshot is due, and nothing is applied while it is written: handing the leadership over", "to", to)
}

// leaderIsNext reports whether the leader itself is the next member to write a snapshot.
func (d *Driver) leaderIsNext(p *permitTable, now int64) bool {
	c, self, since := &d.permit, d.Node.ID(), d.blocking.newest.Load()
	p.waiting[self] = waitingMember{now, since}
	d.broadcastPermitMessage(permitRequest) // their answers tell how long it takes, and which snapshots they have
	if p.leaderMustWait(self, since, now, int64(d.Node.ElectionTicks)) {
		c.respondedAt = now
		return false
	}
	if now-c.dueAt < 2 {
		return false // the others have not answered
	}
	if c.sentGoFirst || d.blocking.duration.Load() != 0 && !d.blocking.requested.Load() {
		return true
	}
	// A follower writes first. That measures the duration, and gives the next leader the snapshot that a joining peer needs.
	for _, id := range OtherVoters(d.core.Members(), self) {
		if d.successorRank(p, id, now) != 0 {
			c.sentGoFirst, c.respondedAt = true, now
			c.dueAt = now // gives the follower time to ask
			d.sendPermitMessage(id, permitGoFirst, 0)
			return false
		}
	}
	return true
}

// successorRank ranks the members that can lead while this one writes a snapshot; 0 = a member cannot.
func (d *Driver) successorRank(p *permitTable, id uint64, now int64) uint64 {
	last, answers := d.permit.newestOf[id]
	reached, _ := d.core.Reached(id)
	if !answers || now < p.expiresAt[id] || !d.Node.Peers.Alive(id) || reached+successorLagMax < d.Commit.Load() {
		return 0
	}
	if d.Node.Peers.AvoidsLeading(id) {
		return 1
	}
	return last + 2
}
