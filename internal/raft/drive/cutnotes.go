package drive

import (
	"go.etcd.io/raft/v3"

	"github.com/connectraft/connect/internal/raft/replica"
)

// What the members tell each other, in PermitNote.Kind.
const (
	permitRequest = "ask"    // the sender wants a permit; a member that does not lead tells what it knows
	permitRenew   = "hold"   // the sender uses its permit, or goes on without one
	permitRelease = "end"    // the sender has written its snapshot and caught up, or does not need to
	permitGrant   = "permit" // the leader answers that the receiver has a permit
	permitWait    = "wait"   // any other answer
	permitGoFirst = "first"  // the receiver is to write one before the leader, which does not know how long that takes
)

// PermitNote is a notice about the snapshots during which a member applies nothing. It may be lost.
type PermitNote struct {
	Kind  string `json:"kind"`
	Term  uint64 `json:"term"`
	Asked int64  `json:"asked,omitempty"` // when the question was sent, by the clock of its sender; the answer repeats it
	Since uint64 `json:"since,omitempty"` // the index of the sender's last such snapshot
	Lasts int64  `json:"lasts,omitempty"` // how long such a standstill takes, in ns, as far as the sender knows
}

// HearPermitNote takes a notice of another member.
func (d *Driver) HearPermitNote(from uint64, n PermitNote) {
	d.Do(func(*replica.Replica) { d.handlePermitNote(from, n) })
}

func (d *Driver) handlePermitNote(from uint64, n PermitNote) {
	if d.core == nil || d.Failure() != nil {
		return
	}
	c, s := &d.permit, &d.standstill
	now, timeout, status := d.Node.Peers.Ticks(), int64(d.Node.ElectionTicks), d.core.Status()
	p := d.permits()
	if c.newestOf == nil {
		c.newestOf = map[uint64]uint64{}
	}
	c.newestOf[from] = n.Since
	if n.Lasts != 0 && !s.measured.Load() && s.duration.Swap(n.Lasts) == 0 && s.phase.Load() == phaseDue {
		d.Env.Apply(Task{snapshot: true}) // it may need no permit
	}
	switch n.Kind {
	case permitRequest:
		answer := permitWait
		// A member that does not know this leader cannot use a permit, and must not keep the others waiting.
		if d.Leads() && n.Term == status.Term && !d.inStandstill() && p.request(from, n.Since, now, timeout, d.permitsMax()) {
			answer = permitGrant
		}
		d.sendPermitNote(from, answer, n.Asked)
	case permitRenew:
		if d.Leads() {
			p.extend(from, now, timeout)
			d.sendPermitNote(from, permitWait, n.Asked)
		}
	case permitRelease:
		p.end(from)
	case permitGoFirst:
		d.WantSnapshot(func(uint64, error) {})
	case permitGrant, permitWait:
		if from != status.Leader || n.Term != status.Term {
			return
		}
		c.answeredAt = now
		d.readsGoTo.Store(from)
		// The leader counts the permit from a later moment on than this node, and for twice as long.
		fresh := d.Node.Clock.Now().Elapsed-n.Asked < int64(d.Node.ElectionTimeout()/2)
		if n.Kind == permitGrant && fresh && s.phase.CompareAndSwap(phaseDue, phaseDraining) {
			c.grantedAt = max(1, now)
			d.renewPermit()
		}
	}
}

// permitsMax returns how many members may apply nothing at a time: as many as a majority can do without, less those that are
// silent, but always one, because the others answer meanwhile.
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
	p, timeout := d.permit.table.of(d.LeaderSince.Load()), int64(d.Node.ElectionTicks)
	p.stuckAfter = stuckTimeouts * timeout
	if lasts := d.standstill.duration.Load(); lasts != 0 {
		p.stuckAfter = max(hungTimeouts*timeout, stuckFactor*lasts/int64(d.Node.Tick))
	}
	return p
}

func (d *Driver) sendPermitNote(to uint64, kind string, asked int64) {
	s := &d.standstill
	d.Env.SendPermitNote(to, PermitNote{Kind: kind, Term: d.core.Status().Term, Asked: asked, Since: s.newest.Load(),
		Lasts: s.duration.Load()})
}

func (d *Driver) broadcastPermitNote(kind string) {
	for _, id := range AllIDs(d.core.Members()) {
		if id != d.Node.ID() {
			d.sendPermitNote(id, kind, d.Node.Clock.Now().Elapsed)
		}
	}
}

// renewPermit extends the permit of this node.
func (d *Driver) renewPermit() {
	d.permit.announced = true
	if leader := d.Leader.Load(); leader != raft.None && leader != d.Node.ID() {
		d.sendPermitNote(leader, permitRenew, d.Node.Clock.Now().Elapsed)
	}
}
