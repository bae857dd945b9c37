package dev

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/connectraft/connect/cmd/connect/internal/remote"
	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/operate/overview"
)

const (
	healthPeriod = 500 * time.Millisecond // interval between health checks
	healthGrace  = 5 * time.Second        // shorter problems are not reported
)

// banner tracks the nodes whose addresses have been printed.
type banner struct {
	since   time.Time // when the first node became ready; zero until then
	printed []uint64
}

// printAddresses prints the nodes' addresses once they are ready. It does not wait for nodes that are down, or for members with
// join = true, which may not have been added yet. Those are printed when they become ready.
func (d *dev) printAddresses(ctx context.Context) {
	g := &d.banner
	var newlyReady []*devNode
	allReady := true
	for _, n := range d.nodes {
		switch {
		case slices.Contains(g.printed, n.ID):
		case n.ready(ctx) == nil:
			newlyReady = append(newlyReady, n)
		case !n.Join && n.failure() == nil:
			allReady = false
		}
	}
	if len(newlyReady) == 0 {
		return
	}
	if g.since.IsZero() {
		g.since = time.Now()
	}
	isFirst := len(g.printed) == 0
	if isFirst && !allReady && time.Since(g.since) < StartTimeout {
		return
	}
	if isFirst {
		d.readdress(ctx, newlyReady[0])
		d.logf("the cluster is ready; every node accepts reads and writes:")
		defer d.logf("kill -9 a node to test failover; press Ctrl-C to stop the cluster")
	}
	flags, scheme := remote.ClientSettings(d.cfg)
	for _, n := range newlyReady {
		line := fmt.Sprintf("  node %d: redis-cli%s -p %s", n.ID, flags, portOf(n.Client))
		if n.HTTP != "" {
			line += ", or " + scheme + "://" + n.HTTP
		}
		d.logf("%s; status: %s://%s/status", line, d.members.Transport.Scheme, n.Admin)
		g.printed = append(g.printed, n.ID)
	}
}

// health tracks the observed and the reported cluster health, to debounce reports.
type health struct {
	seen, reported   string // values of finding.key
	since, checkedAt time.Time
	down             map[uint64]int // consecutive checks for which each node has been down
	warned           []string       // the warnings about the state that were printed since the last reset
}

// reset causes the next persistent problem to be reported, even if it equals the last one.
func (h *health) reset() {
	h.seen, h.since, h.warned = "", time.Now(), nil
	if h.reported != "" {
		h.reported = "outdated" // differs from every key
	}
}

// finding is the result of one health check.
type finding struct {
	text string
	// key identifies the problem without volatile details such as times and indexes. It is empty if the cluster is healthy.
	key string
	// isPermanent is set if the user's code causes the problem, as opposed to an election or a restart.
	isPermanent bool
}

// reportHealth prints startup failures and changes in cluster health.
func (d *dev) reportHealth(ctx context.Context) {
	h := &d.health
	if time.Since(h.checkedAt) < healthPeriod {
		return
	}
	d.reportDown()
	f := d.checkHealth(ctx)
	if h.checkedAt = time.Now(); f.key != h.seen {
		h.seen, h.since = f.key, h.checkedAt
	}
	wait := healthGrace
	if f.isPermanent || f.key == "" {
		wait = healthPeriod // a command that panics reaches the nodes at slightly different times
	}
	if f.key != h.reported && h.checkedAt.Sub(h.since) >= wait && ctx.Err() == nil {
		h.reported = f.key
		d.logf("%s", f.text)
	}
}

// reportDown prints each node's startup error once. It waits for the second check, because the other nodes may be about to fail
// too, in which case the command exits with that error.
func (d *dev) reportDown() {
	down := map[uint64]int{}
	for _, n := range d.nodes {
		if err := n.failure(); err != nil {
			if down[n.ID] = d.health.down[n.ID] + 1; down[n.ID] == 2 {
				d.logf("%v\nconnect dev keeps trying to start node %d", err, n.ID)
			}
		}
	}
	d.health.down = down
}

// reportWarnings prints each warning about the state once, and also that effects are paused.
func (d *dev) reportWarnings(rows []overview.Row) {
	for _, w := range overview.Warnings(rows) {
		d.warnOnce(w.Text)
	}
	if slices.ContainsFunc(rows, hasPausedEffects) {
		d.warnOnce("effects are paused after a restore or recovery until you run connect effects resume")
	}
}

func (d *dev) warnOnce(text string) {
	if !slices.Contains(d.health.warned, text) {
		d.health.warned = append(d.health.warned, text)
		d.logf("warning: %s", text)
	}
}

// hasPausedEffects reports whether a row is that of a leader whose effects are paused. Other members may not have applied the resume yet.
func hasPausedEffects(r overview.Row) bool {
	return r.Role == "leader" && r.Healthy && slices.ContainsFunc(r.Effects, func(e admin.Effect) bool { return e.Paused })
}

// checkHealth runs the same checks as connect status.
func (d *dev) checkHealth(ctx context.Context) finding {
	responses := d.members.Clone().Survey(ctx, remote.FirstGroup)
	rows := overview.Rows(responses, remote.FirstGroup)
	d.reportWarnings(rows)
	verdict := overview.Verdict(rows)
	if slices.ContainsFunc(responses, isDenied) {
		return d.checkReadiness(ctx)
	}
	if verdict == nil {
		return finding{text: "the cluster is healthy again"}
	}
	f := finding{text: verdict.Error(), key: "unhealthy"}
	for _, r := range rows {
		f.key += fmt.Sprint(" ", r.ID, r.Healthy, r.Role == overview.RoleUnreachable, r.Groups.Failed)
		f.isPermanent = f.isPermanent || r.Groups.Failed > 0
	}
	for _, a := range responses {
		if g := a.Group(remote.FirstGroup); g != nil && g.Differs != "" {
			f.key, f.isPermanent = f.key+" differs", true
		}
	}
	advice := d.advise(responses, rows, f.isPermanent)
	for _, r := range rows {
		if reason := overview.Line(r.Error); d.health.down[r.ID] == 0 && !strings.Contains(advice, reason) {
			f.text += fmt.Sprintf("\n  node %d: %s", r.ID, reason)
		}
	}
	f.text += advice
	return f
}

// advise returns the applicable advice from connect status, plus hints specific to connect dev. Each line starts with a newline.
func (d *dev) advise(responses []overview.Response, rows []overview.Row, isPermanent bool) string {
	if m := overview.Newest(responses, remote.FirstGroup); m != nil && !isPermanent && len(d.movedMembers(m)) > 0 {
		return fmt.Sprintf("\nmembers %s run on ports other than those in the membership, and updating the membership requires a quorum of the other members: "+
			"use the ports that connect member list shows; or %s", overview.IDs(admin.IDsOf(d.movedMembers(m))), freshAdvice)
	}
	advice := overview.Next(responses, rows, remote.FirstGroup)
	if len(d.health.down) > 0 { // drop the advice to start or replace these nodes; reportDown has printed the real cause
		advice = slices.DeleteFunc(advice, func(a overview.Advice) bool {
			return a.Member == 0 && !isPermanent || d.health.down[a.Member] > 0
		})
	}
	text := d.members.AdviceText(advice)
	switch {
	case isPermanent && d.watcher != nil:
		text += "\nfix the program and save it to restart the nodes; " + freshAdvice
	case isPermanent:
		text += "\nfix the program and restart connect dev; " + freshAdvice
	}
	return text
}

// checkReadiness is the fallback health check without a valid token, when only /readyz is accessible.
func (d *dev) checkReadiness(ctx context.Context) (f finding) {
	for _, n := range d.nodes {
		if err := n.ready(ctx); err != nil && !n.Join {
			f.key += fmt.Sprint(" ", n.ID)
			f.text += fmt.Sprintf("\n  node %d: %s", n.ID, overview.Line(err.Error()))
		}
	}
	if f.key == "" {
		return finding{text: "the cluster is healthy again"}
	}
	f.text = "some nodes are not ready; run connect status with a token for details" + f.text
	return f
}

func isDenied(a overview.Response) bool {
	kind := admin.KindOf(a.Err)
	return kind == admin.KindDenied || kind == admin.KindForbidden
}
