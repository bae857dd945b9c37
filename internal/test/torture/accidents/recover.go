package accidents

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/connectraft/connect/internal/test/torture"
)

// Timeouts for a recovery during which the nodes' reports do not change.
const (
	unavailableAfter = 5 * time.Second  // a cluster that may have lost its quorum counts as unavailable
	stallTimeout     = 20 * time.Second // a cluster that must recover counts as failed
	recoveryMax      = 90 * time.Second // the overall limit, even if the reports keep changing
)

// outcome is how a round ended.
type outcome struct {
	unavailable string // the reported reason why the cluster is unavailable; empty if it recovered
	took        time.Duration
	walResets   int // members that rejoined with a new log
}

// recover starts every machine and completes the interrupted changes, until the cluster is healthy or consistently reports
// that it is unavailable. The operator repairs nothing, because members rejoin automatically. An error is a violation.
func (r *round) recover(ctx context.Context) (outcome, error) {
	begin := time.Now()
	r.note("recovery begins")
	var lastReport string
	since := begin
	for {
		if err := errors.Join(r.reap(), r.restartExited()); err != nil {
			return outcome{}, harnessFailure(err)
		}
		reported := r.memberReports(ctx)
		if now := strings.Join(reported, "\n"); now != lastReport {
			lastReport, since = now, time.Now()
		}
		err := r.health(ctx)
		if err == nil {
			return outcome{took: time.Since(begin)}, nil
		}
		unchangedFor := time.Since(since)
		stuck := time.Since(begin) > recoveryMax || unchangedFor > stallTimeout
		if r.mayBeUnavailable() && (stuck || unchangedFor > unavailableAfter && len(r.attempts) == 0 && suggestsRecover(reported)) {
			return r.checkUnavailable(ctx, reported, err)
		}
		if stuck {
			return outcome{}, fmt.Errorf("the cluster did not recover automatically, although a quorum of the disks kept "+
				"all data: %w\n%s", err, strings.Join(append(reported, r.pendingOrders()...), "\n"))
		}
		if err := r.operate(ctx); err != nil {
			return outcome{}, harnessFailure(err)
		}
		if !torture.Sleep(ctx, 50*time.Millisecond) {
			return outcome{}, harnessFailure(context.Cause(ctx))
		}
	}
}

// harnessError is a failure of this program, not of the cluster.
type harnessError struct{ error }

// harnessFailure wraps an error in a harnessError.
func harnessFailure(err error) error {
	if err == nil {
		return nil
	}
	return &harnessError{err}
}

// health returns nil if the cluster is healthy and `connect status` agrees.
func (r *round) health(ctx context.Context) error {
	if len(r.orders) > 0 {
		return fmt.Errorf("not done: connect %s", strings.Join(r.orders[0].words, " "))
	}
	if err := r.healthy(ctx); err != nil {
		return err
	}
	return r.operator.run(ctx, "status")
}

// mayBeUnavailable reports whether the cluster may need an operator, because the intact members are not a quorum. A corrupted member
// that is ready, or only waiting for a leader, has been repaired or has rejoined.
func (r *round) mayBeUnavailable() bool {
	return !r.plan.keepsMajority(func(victim int) bool {
		m := r.first[victim]
		return m.off == 0 && (m.lastReport == ready || strings.HasSuffix(m.lastReport, "no leader"))
	})
}

func suggestsRecover(reported []string) bool {
	return slices.ContainsFunc(reported, func(s string) bool { return strings.Contains(s, "connect recover") })
}

// checkUnavailable checks an unavailable cluster: `connect status` must report the outage, and a node must suggest `connect recover`.
func (r *round) checkUnavailable(ctx context.Context, reported []string, why error) (outcome, error) {
	if status := r.operator.run(ctx, "status"); status == nil {
		return outcome{}, fmt.Errorf("connect status reports a healthy cluster, but %w\n%s", why,
			strings.Join(append(reported, r.pendingOrders()...), "\n"))
	}
	if !suggestsRecover(reported) {
		return outcome{}, fmt.Errorf("the cluster needs an operator, but no node suggests connect recover: %w\n%s", why,
			strings.Join(append(reported, r.pendingOrders()...), "\n"))
	}
	return outcome{unavailable: why.Error()}, nil
}

// restartExited restarts the nodes that have exited, as a service manager does.
func (r *round) restartExited() error {
	for _, m := range r.cluster.Nodes {
		if !m.Running() && time.Since(m.started) > time.Second {
			if err := r.cluster.start(m); err != nil {
				return err
			}
		}
	}
	return nil
}

// memberReports returns the state that each member reports. For a node in a crash loop, that is its last log line.
func (r *round) memberReports(ctx context.Context) (list []string) {
	for _, m := range r.cluster.Nodes {
		reported := m.reported(ctx)
		if strings.Contains(reported, "connection refused") && strings.HasPrefix(m.lastReport, ended) {
			reported = m.lastReport
		}
		m.lastReport = reported
		list = append(list, fmt.Sprintf("%s (node %d): %s", m.name, m.ID, reported))
	}
	return list
}

// pendingOrders describes the orders that have not succeeded yet.
func (r *round) pendingOrders() (list []string) {
	for _, o := range r.orders {
		list = append(list, fmt.Sprintf("not done: connect %s: %s", strings.Join(o.words, " "), o.last))
	}
	return list
}

// operate repeats one order: preferably one that has not failed yet, otherwise one whose retry is due.
func (r *round) operate(ctx context.Context) error {
	if len(r.attempts) > 0 {
		return nil
	}
	if i := slices.IndexFunc(r.orders, func(o *order) bool { return o.last == "" }); i >= 0 {
		return r.again(ctx, r.orders[i])
	}
	i := slices.IndexFunc(r.orders, func(o *order) bool { return time.Now().After(o.next) })
	if i < 0 {
		return nil
	}
	o := r.orders[i]
	r.orders = append(slices.Delete(r.orders, i, i+1), o) // retry the others first
	return r.again(ctx, o)
}
