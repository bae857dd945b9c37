package sim

import (
	"go.etcd.io/raft/v3/tracker"

	"github.com/connectraft/connect/internal/engine/cluster/membership"
	"github.com/connectraft/connect/internal/engine/identity/replicaid"
	"github.com/connectraft/connect/internal/engine/raft/drive"
	"github.com/connectraft/connect/internal/engine/raft/replica"
)

// This file carries each membership.GroupRequest over the simulated network, in place of node/control.go.

type responder func(membership.GroupReport, error)

type pendingRequest struct {
	to      uint64
	respond responder
}

var errNoResponse = drive.UnknownOutcome("no response")

// callGroup sends a request to a replica on a peer or on this process, and calls done exactly once. propose runs on the receiver
// and serves a request of the kind membership.ChangeMembers.
func (p *process) callGroup(r membership.GroupRequest, propose func(*group, membership.ConfStep, func(error)), done responder) {
	id, from := p.requests.Add(pendingRequest{r.Peer, done}), p.id
	finish := func(report membership.GroupReport, err error) {
		if _, ok := p.requests.Take(id, func(pendingRequest) bool { return true }); ok {
			done(report, err)
		}
	}
	fail := func() { finish(membership.GroupReport{}, errNoResponse) }
	p.after(r.Kind.Timeout(&p.node.Options), fail)
	deliver := func(q *process) {
		respond := func(report membership.GroupReport, err error) {
			if q == p {
				p.after(0, func() { finish(report, err) })
				return
			}
			q.w.net.carry(q, from, laneBulk, func(*process) { p.perform(func() { finish(report, err) }) })
		}
		respondWithError := func(err error) { respond(membership.GroupReport{}, err) }
		switch g := q.group(r.Group); {
		case !g.drive.Started.Load() || g.drive.Failure() != nil:
			respondWithError(drive.ErrNotLeader)
		case r.Kind == membership.ChangeMembers:
			propose(g, r.ConfStep, respondWithError)
		case r.Kind == membership.TransferLeader && len(r.Candidates) > 0:
			g.drive.TransferToBest(r.Candidates, respondWithError)
		case r.Kind == membership.TransferLeader:
			g.drive.Transfer(r.Transferee, respondWithError)
		case r.Confirm && !g.drive.IsOnlyVoter():
			g.submitSystem(nil, func(err error) {
				if err != nil {
					respondWithError(drive.ErrNotLeader)
				} else {
					g.inspect(respond)
				}
			})
		default:
			g.inspect(respond)
		}
	}
	if r.Peer == p.id {
		deliver(p)
	} else if p.w.net.sendRequest(p, r.Peer, deliver) != nil {
		p.after(0, fail)
	}
}

// failRequests fails the pending requests to a disconnected peer.
func (p *process) failRequests(peer uint64) {
	for _, r := range p.requests.TakeAll(func(r pendingRequest) bool { return r.to == peer }) {
		r.respond(membership.GroupReport{}, errNoResponse)
	}
}

func (g *group) inspect(respond responder) {
	g.drive.Do(func(core *replica.Replica) {
		s, applier := core.Status(), g.drive.Applier
		r := membership.GroupReport{Membership: applier.Membership(), EquivalentVersion: applier.EquivalentVersion(),
			Leader: s.Leader, IsLeader: s.HasAppliedOwnTerm}
		g.p.h.followed[g.id][replicaid.Member(s.Leader)] = g.w.now
		for _, at := range core.Progress() {
			p := membership.Progress{ID: at.ID, Match: at.Match, Connected: g.p.isConnected(at.ID)}
			if p.Connected {
				p.Replicating = at.State == tracker.StateReplicate
				p.Restoring = g.w.running(at.ID).group(g.id).drive.Snapshots.Restoring()
			} else if d := g.w.host(at.ID).away; d != nil && d.replicaID == at.ID && d.heardUntil > g.w.now {
				p.Connected = true
			}
			r.Progress = append(r.Progress, p)
		}
		respond(r, nil)
	})
}

// submitSystem proposes a system command. If command is nil, it performs a linearizable read instead.
func (g *group) submitSystem(command []byte, done func(error)) {
	c := &call{g: g, done: func(_ drive.Result, err error) { done(err) }}
	c.Group, c.Payload, c.System, c.Waiter = g.drive.Group, command, true, c
	g.submit(c, command == nil)
}
