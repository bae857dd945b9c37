package sim

import (
	"slices"
	"time"

	"go.etcd.io/raft/v3/tracker"

	"github.com/connectraft/connect/internal/raft/apply"
	"github.com/connectraft/connect/internal/raft/replica"
	"github.com/connectraft/connect/internal/raft/replicaid"
)

// request is a question to a peer that waits for its answer (node/control.go).
type request struct {
	to   uint64
	then func(*view)
}

// view is what a replica reports about its group.
type view struct {
	now       *apply.Membership
	leader    uint64
	leads     bool
	connected []uint64 // if it leads: the members that it is connected to
	near      []uint64 // those of them that have nearly caught up
}

// ask sends a request to a replica on a peer or on this process. then is called once, with nil if there
// is no answer in time, the connection breaks, or the replica is not running.
func (p *process) ask(to, id uint64, patience time.Duration, serve func(g *group, answer func(*view)), then func(*view)) {
	r, from := &request{to, then}, p.id
	p.asks = append(p.asks, r)
	p.after(patience, func() { p.endAsk(r, nil) })
	deliver := func(q *process) {
		answer := func(v *view) {
			if q == p {
				p.after(0, func() { p.endAsk(r, v) })
				return
			}
			q.w.net.carry(q, from, laneBulk, func(*process) { p.perform(func() { p.endAsk(r, v) }) })
		}
		if g := q.group(id); g.drive.Begun.Load() && g.drive.Failure() == nil {
			serve(g, answer)
		} else {
			answer(nil)
		}
	}
	if to == p.id {
		deliver(p)
	} else if p.w.net.sendRequest(p, to, deliver) != nil {
		p.after(0, func() { p.endAsk(r, nil) })
	}
}

func (p *process) endAsk(r *request, v *view) {
	if i := slices.Index(p.asks, r); i >= 0 {
		p.asks = slices.Delete(p.asks, i, i+1)
		r.then(v)
	}
}

// endAsks ends the requests to a peer whose connection broke.
func (p *process) endAsks(peer uint64) {
	for _, r := range slices.Clone(p.asks) {
		if r.to == peer {
			p.endAsk(r, nil)
		}
	}
}

// peerTimeout is how long a process waits for an answer that any peer can give.
func (p *process) peerTimeout() time.Duration { return 5 * p.w.plan.config.tick }

// leaderTimeout is how long a process waits for an answer from a leader.
func (p *process) leaderTimeout() time.Duration { return 5 * p.w.plan.config.electionTime() }

// look answers with the replica's view of the members, and with their progress if it leads
// (node/memberstep.go).
func (g *group) look(answer func(*view)) {
	g.drive.Do(func(core *replica.Replica) {
		s := core.Status()
		v := &view{now: g.drive.Applier.Membership(), leader: s.Leader, leads: s.Current}
		g.p.h.followed[g.id][replicaid.Member(s.Leader)] = g.w.now
		for _, at := range core.Progress() {
			if g.p.isConnected(at.ID) {
				v.connected = append(v.connected, at.ID)
				if at.State == tracker.StateReplicate && !g.w.running(at.ID).driven(g.id).Snapshots.Restoring() {
					v.near = append(v.near, at.ID)
				}
			} else if d := g.w.host(at.ID).away; d != nil && d.life == at.ID && d.heardUntil > g.w.now {
				v.connected = append(v.connected, at.ID)
			}
		}
		answer(v)
	})
}
