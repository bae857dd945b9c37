package sim

import (
	"fmt"
	"slices"
	"time"

	"github.com/connectraft/connect/internal/engine/identity/replicaid"
	"github.com/connectraft/connect/internal/engine/raft/drive"
	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/operate/overview"
)

// secondCluster ends a run with bootstrapByMistake.
func secondCluster(p *plan) { p.epilogue = (*world).bootstrapByMistake }

// bootstrapByMistake restarts all nodes without their disks, so that they bootstrap a second cluster. The second cluster is a separate
// simulation with its own oracle. Then the original disks are reattached one at a time, as connect status advises. The first cluster
// must serve as soon as it has a quorum, and must not have lost any data.
func (w *world) bootstrapByMistake() {
	members := slices.DeleteFunc(slices.Clone(w.hosts), func(h *host) bool { return !h.isInAnyGroup() })
	powerOff(w.hosts...)
	w.runUntil(w.now + int64(time.Hour)) // longer than any clock skew, because a cluster's age comes from a wall clock

	second := &world{clock: w.clock, trace: w.trace, plan: w.plan, rng: w.rng, other: w}
	second.plan.length, second.plan.config.upgraded, w.other = 3*time.Second, false, second
	defer func() { powerOff(second.hosts...) }()
	second.run()
	for _, h := range second.hosts {
		if !h.isInAnyGroup() {
			powerOff(h) // it may be empty, and would then join a cluster whose oracle does not track it
		}
	}

	var returned []*host
	hasServed := false
	for _, i := range w.rng.check.Perm(len(members)) {
		h := members[i]
		powerOff(second.host(h.id))
		returned = append(returned, h)
		w.heal(returned)
		w.failIfUnmet("conflict", w.wait(returned, func() string { return second.undetectedConflict(h) }))
		w.checkAdvice(h.uuid)
		if !hasServed && w.holds(func(h *host, group uint64) bool { return slices.Contains(returned, h) && h.counts(group) }) {
			w.awaitProgress(returned)
			hasServed = true
		}
	}
	if second.found != nil {
		panic(second.found)
	}
	powerOff(second.hosts...)
	w.heal(w.hosts)
	w.awaitConvergence()
}

func powerOff(hosts ...*host) {
	for _, h := range hosts {
		h.crash(true)
		h.permanent = true
	}
}

func (h *host) isInAnyGroup() bool {
	return slices.ContainsFunc(h.w.oracle.groups, func(o *groupOracle) bool { return drive.IsMember(o.now().state, h.replicaID) })
}

// undetectedConflict checks that the nodes of this cluster have stopped serving if older, a host of the original cluster, lists them
// as members. It describes the first node that still serves, or returns "".
func (w *world) undetectedConflict(older *host) string {
	if older.view(1).last() < firstIndex {
		return ""
	}
	for _, id := range older.proc.Members() {
		if p := w.host(id).proc; p != nil && p.node.Retirement() == nil && p.Group(1).ParticipationError() == nil {
			return fmt.Sprintf("node %d still serves the second cluster, although node %d has the original cluster's data", p.h.id, older.id)
		}
	}
	return ""
}

// checkAdvice checks the advice of connect status while both clusters run. The cluster with the given UUID must be listed
// as the original. The only advice must be TwoClusters, without a command, so that following it deletes no data directory.
func (w *world) checkAdvice(uuid string) {
	var responses []overview.Response
	isMixed := false
	for _, h := range slices.Concat(w.other.hosts, w.hosts) {
		if h.proc != nil {
			responses = append(responses, overview.Response{Member: admin.Member{ID: h.id}, Status: h.proc.status()})
			isMixed = isMixed || h.uuid != uuid
		}
	}
	if !isMixed {
		return
	}
	rows := overview.Rows(responses, 1)
	if histories := overview.Histories(rows); len(histories) != 2 || histories[0].UUID != uuid {
		w.violated("advice", "histories = %+v, want two, the first with UUID %s", histories, uuid)
	}
	if advice := overview.Next(responses, rows, 1); len(advice) != 1 || advice[0].Situation != overview.TwoClusters || advice[0].Command != "" {
		w.violated("advice", "advice = %+v, want only TwoClusters, without a command", advice)
	}
}

// status returns what the admin port would report about the cluster and the first group.
func (p *process) status() *admin.Status {
	own, g := p.node.AdvertisedIdentity(), p.Group(1)
	s := &admin.Status{Cluster: own.Cluster.Name, UUID: own.Cluster.UUID, Conflict: p.rejoinNode.Condition().Conflict, Self: admin.Member{ID: p.h.id},
		Groups: []admin.Group{{Group: 1, Term: g.Term.Load(), Leader: replicaid.Member(g.Leader.Load()), LastIndex: g.RaftLog().LastIndex()}}}
	if own.Created != 0 {
		s.Created = time.Unix(0, own.Created)
	}
	if s.Conflict != "" {
		s.State = admin.StateRefused
	}
	return s
}
