package drive

import (
	"go.etcd.io/raft/v3"

	"github.com/connectraft/connect/internal/raft/replica"
)

// What the members tell each other, in CutNote.Kind.
const (
	cutAsks    = "ask"    // the sender wants a permit; a member that does not lead tells what it knows
	cutHolds   = "hold"   // the sender uses its permit, or goes on without one
	cutEnds    = "end"    // the sender has written its snapshot and caught up, or does not need to
	cutPermits = "permit" // the leader answers that the receiver has a permit
	cutWaits   = "wait"   // any other answer
	cutFirst   = "first"  // the receiver is to write one before the leader, which does not know how long that takes
)

// CutNote is a notice about the snapshots during which a member applies nothing. It may be lost.
type CutNote struct {
	Kind  string `json:"kind"`
	Term  uint64 `json:"term"`
	Asked int64  `json:"asked,omitempty"` // when the question was sent, by the clock of its sender; the answer repeats it
	Since uint64 `json:"since,omitempty"` // the index of the sender's last such snapshot
	Lasts int64  `json:"lasts,omitempty"` // how long such a standstill takes, in ns, as far as the sender knows
}

// HearCut takes a notice of another member.
func (d *Driver) HearCut(from uint64, n CutNote) {
	d.Do(func(*replica.Replica) { d.takeCutNote(from, n) })
}

func (d *Driver) takeCutNote(from uint64, n CutNote) {
	if d.core == nil || d.Failure() != nil {
		return
	}
	c, s := &d.cutting, &d.standstill
	now, timeout, status := d.Node.Peers.Ticks(), int64(d.Node.ElectionTicks), d.core.Status()
	p := d.permits()
	if c.others == nil {
		c.others = map[uint64]uint64{}
	}
	c.others[from] = n.Since
	if n.Lasts != 0 && !s.measured.Load() && s.lasts.Swap(n.Lasts) == 0 && s.phase.Load() == cutWanted {
		d.Env.Apply(Task{snapshot: true}) // it may need no permit
	}
	switch n.Kind {
	case cutAsks:
		answer := cutWaits
		// A member that does not know this leader cannot use a permit, and must not keep the others waiting.
		if d.Leads() && n.Term == status.Term && !d.standsStill() && p.request(from, n.Since, now, timeout, d.spare()) {
			answer = cutPermits
		}
		d.tellCut(from, answer, n.Asked)
	case cutHolds:
		if d.Leads() {
			p.extend(from, now, timeout)
			d.tellCut(from, cutWaits, n.Asked)
		}
	case cutEnds:
		p.end(from)
	case cutFirst:
		d.WantSnapshot(func(uint64, error) {})
	case cutPermits, cutWaits:
		if from != status.Leader || n.Term != status.Term {
			return
		}
		c.answered = now
		d.readsGoTo.Store(from)
		// The leader counts the permit from a later moment on than this node, and for twice as long.
		fresh := d.Node.Clock.Now().Elapsed-n.Asked < int64(d.Node.ElectionTimeout()/2)
		if n.Kind == cutPermits && fresh && s.phase.CompareAndSwap(cutWanted, cutDraining) {
			c.held = max(1, now)
			d.tellHold()
		}
	}
}

// spare returns how many members may apply nothing at a time: as many as a majority can do without, less those that are
// silent, but always one, because the others answer meanwhile.
func (d *Driver) spare() int {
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
func (d *Driver) permits() *permits {
	p, timeout := d.cutting.permits.of(d.LeaderSince.Load()), int64(d.Node.ElectionTicks)
	p.stuck = stuckTimeouts * timeout
	if lasts := d.standstill.lasts.Load(); lasts != 0 {
		p.stuck = max(hungTimeouts*timeout, stuckFactor*lasts/int64(d.Node.Tick))
	}
	return p
}

func (d *Driver) tellCut(to uint64, kind string, asked int64) {
	s := &d.standstill
	d.Env.TellCut(to, CutNote{Kind: kind, Term: d.core.Status().Term, Asked: asked, Since: s.newest.Load(),
		Lasts: s.lasts.Load()})
}

func (d *Driver) tellOthers(kind string) {
	for _, id := range AllIDs(d.core.Members()) {
		if id != d.Node.ID() {
			d.tellCut(id, kind, d.Node.Clock.Now().Elapsed)
		}
	}
}

// tellHold extends the permit of this node.
func (d *Driver) tellHold() {
	d.cutting.told = true
	if leader := d.Leader.Load(); leader != raft.None && leader != d.Node.ID() {
		d.tellCut(leader, cutHolds, d.Node.Clock.Now().Elapsed)
	}
}
