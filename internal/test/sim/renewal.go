package sim

import (
	"slices"
	"strings"
	"time"

	"github.com/connectraft/connect/internal/raft/apply"
	"github.com/connectraft/connect/internal/raft/drive"
)

// renewal takes a process from a life that is over to the next one (node/renewal.go).
type renewal struct {
	p      *process
	began  int64
	groups []uint64 // of which the directory may have data
	next   int      // index in groups of the next one to ask about
	known  bool     // the cluster had registered the log that ends
}

// renew switches the process to the id of its next life, and asks the peers whether they go on without
// the life that has ended.
func (p *process) renew(e *drive.Ending) {
	p.h.note("life over", e.Next)
	p.w.trace.say("n%d: %v", p.h.id, e.Cause)
	p.checkEnds(e.Cause)
	p.w.stats.reached.add(endedByHole, strings.Contains(e.Cause.Error(), "cannot give what is missing"))
	p.h.weaken()
	p.w.net.disconnect(p.id)
	p.id, p.incarnation = e.Next, p.w.rng.identity.Uint64()|1
	clear(p.registry.refusals)
	r := &renewal{p: p, began: p.w.now}
	for _, g := range p.groups {
		if p.lostLog || g.drive.HasState() || slices.Contains(p.wal.Groups(), g.id) || len(p.h.snaps.list(g.id)) > 0 {
			r.groups = append(r.groups, g.id)
		}
	}
	r.ask()
}

// ask asks all peers about the next group.
func (r *renewal) ask() {
	if r.next == len(r.groups) {
		r.endLog()
		return
	}
	p, told := r.p, map[uint64]drive.PeerReport{}
	peers := slices.Clone(p.Peers())
	open := len(peers)
	var now *apply.Membership
	for _, peer := range peers {
		p.ask(peer, r.groups[r.next], p.peerTimeout(), (*group).look, func(v *view) {
			if v != nil {
				told[peer] = drive.PeerReport{Version: v.now.Version, Leader: v.leader, Members: v.now.State}
				if now == nil || v.now.Version > now.Version {
					now = v.now
				}
			}
			if open--; open == 0 {
				r.decide(told, now)
			}
		})
	}
	if len(peers) == 0 {
		r.decide(told, nil)
	}
}

func (r *renewal) decide(told map[uint64]drive.PeerReport, now *apply.Membership) {
	p := r.p
	if goesOn, _ := p.node.GoesOnWithout(told); !goesOn {
		p.doorPause(r.ask)
		return
	}
	if r.next++; r.next == 1 && now != nil {
		self, _ := now.Member(p.node.ID())
		r.known = self.Incarnation == p.wal.Identity().Incarnation
	}
	r.ask()
}

// endLog puts the log aside. The new one is made a moment later, so that the process may die in between.
func (r *renewal) endLog() {
	p, h := r.p, r.p.h
	p.checkPutAside(r.began)
	h.note("log put aside", boolWord(r.known))
	p.w.stats.reached.add(lifeEnded, true)
	_ = p.wal.Close()
	d := h.newDirectory(h.id)
	d.ended = h.ended || len(r.groups) > 0
	if r.known {
		d.snaps, d.states = h.snaps, h.states
	}
	h.mount(d)
	p.after(p.w.between(0, 20*time.Millisecond), r.beginLog)
}

func (r *renewal) beginLog() {
	p, h := r.p, r.p.h
	h.life, h.incarnation = p.id, p.incarnation
	log, err := p.openLog(false)
	if err != nil {
		h.checkOpenError(err)
		p.Fail(err)
		return
	}
	p.wal, p.lostLog, p.door.renewed = log, false, true
	p.node.BeginLife(log)
	for _, g := range p.groups {
		g.stepStartupAfter(0)
	}
	p.doorPause(p.doorRound)
}

// endsLife reports whether an error says that the log is marked as ended, so that the next process goes
// on with a new life.
func endsLife(err error) bool { return strings.Contains(err.Error(), "it begins a new log") }

// doorPause continues the door's work after half an election timeout.
func (p *process) doorPause(then func()) {
	p.after(p.w.plan.config.electionTime()/2, func() {
		if p.failed == nil {
			then()
		}
	})
}
