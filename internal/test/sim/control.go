package sim

import (
	"errors"
	"slices"
	"time"

	"go.etcd.io/raft/v3/tracker"

	"github.com/connectraft/connect/internal/raft/drive"
	"github.com/connectraft/connect/internal/raft/replica"
	"github.com/connectraft/connect/internal/raft/replicaid"
)

// request is a request about a group that waits for its response (node/control.go).
type request struct {
	to   uint64
	then func(drive.GroupReport, error)
}

var errNoResponse = errors.New("sim: no response")

// ask sends a request to a replica on a peer or on this process. then is called once, with an error if there is no response in time,
// the connection breaks, or the replica is not running.
func (p *process) ask(what drive.RejoinRequest, timeout time.Duration, then func(drive.GroupReport, error)) {
	r, from := &request{what.Peer, then}, p.id
	p.asks = append(p.asks, r)
	p.after(timeout, func() { p.endAsk(r, nil) })
	deliver := func(q *process) {
		respond := func(report *drive.GroupReport) {
			if q == p {
				p.after(0, func() { p.endAsk(r, report) })
				return
			}
			q.w.net.carry(q, from, laneBulk, func(*process) { p.perform(func() { p.endAsk(r, report) }) })
		}
		switch g := q.group(what.Group); {
		case !g.drive.Started.Load() || g.drive.Failure() != nil:
			respond(nil)
		case what.Kind == drive.ChangeMembers:
			c := g.w.newChange(g.w.oracle.group(g.id), what.Changes, what.Version, what.Members...)
			c.rejoiner, c.answer = from, func() { respond(&drive.GroupReport{}) }
			c.submit(g)
			p.h.reach(askedFor(what.Changes), g.id)
		default:
			g.drive.Do(func(core *replica.Replica) { respond(g.report(core, from)) })
		}
	}
	if r.to == p.id {
		deliver(p)
	} else if p.w.net.sendRequest(p, r.to, deliver) != nil {
		p.after(0, func() { p.endAsk(r, nil) })
	}
}

// endAsk ends a request that is still open. report is nil if it has failed.
func (p *process) endAsk(r *request, report *drive.GroupReport) {
	i := slices.Index(p.asks, r)
	if i < 0 {
		return
	}
	p.asks = slices.Delete(p.asks, i, i+1)
	if report == nil {
		r.then(drive.GroupReport{}, errNoResponse)
	} else {
		r.then(*report, nil)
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

// report tells a peer the members, and their progress if this replica leads (node/memberstep.go).
func (g *group) report(core *replica.Replica, to uint64) *drive.GroupReport {
	s := core.Status()
	r := &drive.GroupReport{Membership: g.drive.Applier.Membership(), Leader: s.Leader, IsLeader: s.HasAppliedOwnTerm}
	g.p.h.followed[g.id][replicaid.Member(s.Leader)] = g.w.now
	for _, at := range core.Progress() {
		if g.p.isConnected(at.ID) {
			r.Connected = append(r.Connected, at.ID)
			if at.ID == to {
				r.CaughtUp = at.State == tracker.StateReplicate && !g.w.running(to).Group(g.id).Snapshots.Restoring()
			}
		} else if d := g.w.host(at.ID).away; d != nil && d.replicaID == at.ID && d.heardUntil > g.w.now {
			r.Connected = append(r.Connected, at.ID)
		}
	}
	return r
}
