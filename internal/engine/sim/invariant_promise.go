package sim

import (
	"math/rand/v2"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/identity/replicaid"
)

// Leases depend on a promise (internal/engine/raft/replica, lease.go): after a message from a leader, a member does not vote for another
// candidate for one election timeout of its own clock, even across a restart. Leadership transfers are exempt. After a hint that
// the leader is down, the timeout runs from the last heartbeat that explicitly requested the promise.

// promises tracks a host's obligation not to vote against a group's leader.
type promises struct {
	heard int64 // when the leader's last message was accepted, by the host's clock; 0 = never
	// promised is like heard, for the last heartbeat of a read round that did not waive the promise.
	promised int64
}

// hintState tracks a hint that the leader is silent. Such a hint ends with the first message from a leader after its delivery.
type hintState int

const (
	noHint hintState = iota
	hintQueued
	hintDelivered
)

// notePromises records messages before the core sees them. The core may ignore a message that follows
// one of a higher term.
func (g *group) notePromises(messages []*pb.Message) {
	h, term := g.p.h, uint64(0)
	if core := g.core(); core != nil { // otherwise it may start with these messages
		term = core.Status().Term
	}
	for _, m := range messages {
		switch m.GetType() {
		case pb.MsgApp, pb.MsgHeartbeat, pb.MsgSnap:
			isDropped := m.GetType() == pb.MsgApp && g.p.node.DropsAppends() // equivalent to a lost message
			if !isDropped && m.GetTerm() >= max(term, g.incomingTerm) {
				h.promises[g.id].heard = h.mono()
				if g.silenceHint == hintDelivered {
					g.silenceHint = noHint
				}
				if requestsPromise(m) {
					h.promises[g.id].promised = h.mono()
				}
			}
		case pb.MsgVote, pb.MsgPreVote:
			heard := h.promises[g.id].heard
			if g.hasHint || g.silenceHint != noHint {
				heard = h.promises[g.id].promised
			}
			if heard == 0 || h.mono()-heard >= g.w.promiseDuration() || string(m.GetContext()) == "CampaignTransfer" {
				from := replicaid.Member(m.GetFrom())
				g.mayVote[from] = max(g.mayVote[from], m.GetTerm())
			}
		}
		g.incomingTerm = max(g.incomingTerm, m.GetTerm())
	}
}

// promiseDuration is the shortest time for which a promise lasts, by the host's clock.
func (w *world) promiseDuration() int64 {
	return int64(time.Duration(w.plan.config.electionTicks-2) * w.plan.config.tick)
}

// discardUnacceptedMessages undoes notePromises after a loop iteration without a core: an unstarted group accepts no messages.
func (g *group) discardUnacceptedMessages() {
	p := &g.p.h.promises[g.id]
	if g.drive.Core() == nil || g.isAbsent {
		*p = g.promises
	}
	g.promises = *p
}

// requestsPromise reports whether m is the heartbeat of a read round without a waiver. The highest bit of the context marks a poll.
func requestsPromise(m *pb.Message) bool {
	context := m.GetContext()
	return m.GetType() == pb.MsgHeartbeat && len(context) == 8 && context[7]&0x80 == 0 && !m.GetReject()
}

// suspect gives most replicas a false hint that their leader has died. Often the leader of one group is then isolated, and continues
// to serve reads for as long as it has a lease.
func (w *world) suspect(f fault, r *rand.Rand) {
	for _, h := range w.hosts {
		if h.proc == nil || r.IntN(5) == 0 {
			continue
		}
		for _, g := range h.proc.groups {
			leader := g.drive.Leader.Load()
			g.hasHint = true
			g.drive.Suspect(leader)
			if leader != 0 {
				f.node = replicaid.Member(leader)
			}
		}
	}
	if r.IntN(3) > 0 {
		f.kind = faultIsolate
		w.inject(f)
	}
}

// checkPromise checks that each outgoing vote responds to a request that arrived while the replica was allowed to vote. It
// also checks that a restarted replica does not campaign while a promise of its earlier run lasts.
func (g *group) checkPromise(messages []*pb.Message) {
	for _, m := range messages {
		switch m.GetType() {
		case pb.MsgPreVote:
			age := g.p.h.mono() - g.earlierRun.heard
			isFirstElection := m.GetTerm() == 2 // the log is new, so the promise was another replica's
			if g.earlierRun.heard != 0 && age < g.w.promiseDuration() && !isFirstElection {
				g.w.violated("promise", "node %d, group %d campaigns after a restart, %v after a message from a leader",
					g.p.h.id, g.id, time.Duration(age))
			}
		case pb.MsgVoteResp, pb.MsgPreVoteResp:
			to := replicaid.Member(m.GetTo())
			if to == g.p.h.id || m.GetReject() || m.GetTerm() <= g.mayVote[to] {
				continue
			}
			g.w.violated("promise", "node %d, group %d votes for node %d in term %d, %v after a message from "+
				"a leader", g.p.h.id, g.id, to, m.GetTerm(),
				time.Duration(g.p.h.mono()-g.p.h.promises[g.id].heard))
		}
	}
}
