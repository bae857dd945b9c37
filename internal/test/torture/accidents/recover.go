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

// How long the harness waits while the nodes keep reporting the same, before it draws a conclusion.
const (
	refusalAfter  = 5 * time.Second  // then a cluster that may refuse is believed
	standstillMax = 20 * time.Second // then a cluster that must recover has failed
	recoveryMax   = 90 * time.Second // the same, even if the reports keep changing
)

// outcome is how a round ended.
type outcome struct {
	refuses string // the cluster says that it cannot serve, and why; empty if it came back
	took    time.Duration
	renewed int // members that came back with a new log
}

// recover starts every machine and finishes the interrupted changes, until the cluster is healthy or
// keeps saying that it cannot serve. The operator does nothing about damage: members rejoin by
// themselves. An error is a violation.
func (r *round) recover(ctx context.Context) (outcome, error) {
	begin := time.Now()
	r.note("recovery begins")
	var said string
	since := begin
	for {
		if err := errors.Join(r.reap(), r.startEnded()); err != nil {
			return outcome{}, harnessFailure(err)
		}
		says := r.words(ctx)
		if now := strings.Join(says, "\n"); now != said {
			said, since = now, time.Now()
		}
		err := r.health(ctx)
		if err == nil {
			return outcome{took: time.Since(begin)}, nil
		}
		still := time.Since(since)
		stuck := time.Since(begin) > recoveryMax || still > standstillMax
		if r.mayRefuse() && (stuck || still > refusalAfter && len(r.attempts) == 0 && namesRecover(says)) {
			return r.refusal(ctx, says, err)
		}
		if stuck {
			return outcome{}, fmt.Errorf("the cluster does not come back by itself, although a majority of the disks kept "+
				"everything: %w\n%s", err, strings.Join(append(says, r.undone()...), "\n"))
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

// health returns nil when everything is as it should be and `connect status` says so too.
func (r *round) health(ctx context.Context) error {
	if len(r.orders) > 0 {
		return fmt.Errorf("not done: connect %s", strings.Join(r.orders[0].words, " "))
	}
	if err := r.healthy(ctx); err != nil {
		return err
	}
	return r.operator.run(ctx, "status")
}

// mayRefuse reports whether the cluster may need an operator: the members that still lack something leave no majority. A damaged one
// that is ready, or only waits for a leader, has been repaired or has rejoined.
func (r *round) mayRefuse() bool {
	return !r.plan.keepsMajority(func(victim int) bool {
		m := r.first[victim]
		return m.off == 0 && (m.said == ready || strings.HasSuffix(m.said, "no leader"))
	})
}

func namesRecover(says []string) bool {
	return slices.ContainsFunc(says, func(s string) bool { return strings.Contains(s, "connect recover") })
}

// refusal accepts that the cluster cannot serve. `connect status` must show that, and a node must name
// `connect recover`.
func (r *round) refusal(ctx context.Context, says []string, why error) (outcome, error) {
	if status := r.operator.run(ctx, "status"); status == nil {
		return outcome{}, fmt.Errorf("connect status says that all is well, but %w\n%s", why,
			strings.Join(append(says, r.undone()...), "\n"))
	}
	if !namesRecover(says) {
		return outcome{}, fmt.Errorf("the cluster needs an operator, and no node names connect recover: %w\n%s", why,
			strings.Join(append(says, r.undone()...), "\n"))
	}
	return outcome{refuses: why.Error()}, nil
}

// startEnded starts the nodes that have ended by themselves again, as a service manager does.
func (r *round) startEnded() error {
	for _, m := range r.cluster.Nodes {
		if !m.Running() && time.Since(m.started) > time.Second {
			if err := r.cluster.start(m); err != nil {
				return err
			}
		}
	}
	return nil
}

// words returns what each member says of its state. For a node in a crash loop that is its last log
// line.
func (r *round) words(ctx context.Context) (list []string) {
	for _, m := range r.cluster.Nodes {
		says := m.says(ctx)
		if strings.Contains(says, "connection refused") && strings.HasPrefix(m.said, ended) {
			says = m.said
		}
		m.said = says
		list = append(list, fmt.Sprintf("%s (node %d): %s", m.name, m.ID, says))
	}
	return list
}

// undone describes the orders that have not succeeded yet.
func (r *round) undone() (list []string) {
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
	r.orders = append(slices.Delete(r.orders, i, i+1), o) // the others have their turn first
	return r.again(ctx, o)
}
