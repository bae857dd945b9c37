package effects

import (
	"fmt"

	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/server/internal/request/metrics"
)

// Status describes the outboxes of a group on this node.
func (r *Runner) Status(group uint64) (list []admin.Effect) {
	for _, o := range r.outboxesOf(group) {
		s := o.state()
		e := admin.Effect{Name: o.declaration.Name, Pending: s.backlog.Len, Paused: r.isPaused(), LastError: s.lastError,
			LastErrorAt: s.failedAt.UTC(), AbandonedItems: o.abandonedInGroup.Load()}
		if e.LastError != "" && r.backend.Config.Access.HideEffectErrors {
			e.LastError = fmt.Sprintf("%s: hidden by access.hide_effect_errors; see the log of node %d", s.subject, r.backend.Config.Node.ID)
		}
		if g := r.backend.Node.Group(group); g != nil && e.Pending > 0 {
			e.OldestAge = ageOf(g, s.backlog.Oldest).Seconds()
		}
		list = append(list, e)
	}
	return list
}

// metrics describes each effect over the groups that this node leads, so that a sum over the nodes counts each item once.
func (r *Runner) metrics() []metrics.Effect {
	totals := make([]metrics.Effect, len(r.effects))
	for i, e := range r.effects {
		totals[i] = metrics.Effect{Name: e.declaration.Name, Attempts: e.attempts.Load(), Failures: e.failures.Load(),
			Abandoned: len(e.abandoned), AbandonedItems: e.abandonedItems.Load()}
	}
	if !r.backend.IsOpen() {
		return totals
	}
	for _, g := range r.backend.Node.Groups() {
		if g.Leader() != r.backend.Config.Node.ID {
			continue
		}
		for i, e := range r.Status(g.ID()) {
			t := &totals[i]
			t.Pending += e.Pending
			t.OldestAge = max(t.OldestAge, e.OldestAge)
			t.LastError = max(t.LastError, e.LastErrorAt.Unix())
			t.Paused = e.Paused
		}
	}

	if r.PauseWarning().Text != "" { // the parentheses distinguish the name from those of effects
		totals = append(totals, metrics.Effect{Name: "(WhileLeader)", Paused: true})
	}
	return totals
}
