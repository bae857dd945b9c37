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
	groups []uint64 // of which the directory may have something
	next   int      // of these, to be asked about
	known  bool     // the cluster has known the log that ends
}

// renew has peers know the process as the next life, and asks them whether they go on without the one that is over.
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
		p.ask(peer, r.groups[r.next], p.soon(), (*group).look, func(v *view) {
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
		p.rest(r.ask)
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
		g.repairAfter(0)
	}
	p.rest(p.doorRound)
}

// endsLife reports whether an error tells that the log is marked, so that the next process goes on with another life.
func endsLife(err error) bool { return strings.Contains(err.Error(), "it begins a new log") }

// rest has the door go on after half an election timeout.
func (p *process) rest(then func()) {
	p.after(p.w.plan.config.electionTime()/2, func() {
		if p.failed == nil {
			then()
		}
	})
}
