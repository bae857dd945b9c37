package dev

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/connectraft/connect/cmd/connect/internal/remote"
	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/operate/overview"
)

const (
	healthPeriod = 500 * time.Millisecond // between two surveys of the nodes
	healthGrace  = 5 * time.Second        // a problem that passes sooner is not told
)

// greeting is what connect dev has told about how to reach the nodes.
type greeting struct {
	since      time.Time // the first node serves; zero = none does yet
	introduced []uint64
}

// greet says how to reach the nodes once they serve. It does not wait for a node that does not start, nor for a member with
// join = true, which the cluster may not have. Those are introduced when they serve.
func (d *dev) greet(ctx context.Context) {
	g := &d.greeting
	var news []*devNode
	isWhole := true
	for _, n := range d.nodes {
		switch {
		case slices.Contains(g.introduced, n.ID):
		case n.ready(ctx) == nil:
			news = append(news, n)
		case !n.Join && n.failure() == nil:
			isWhole = false
		}
	}
	if len(news) == 0 {
		return
	}
	if g.since.IsZero() {
		g.since = time.Now()
	}
	isFirst := len(g.introduced) == 0
	if isFirst && !isWhole && time.Since(g.since) < StartTimeout {
		return
	}
	if isFirst {
		d.readdress(ctx, news[0])
		d.say("the cluster is ready; every node accepts reads and writes:")
		defer d.say("kill -9 a node to test failover; press Ctrl-C to stop the cluster")
	}
	flags, scheme := remote.ClientRoute(d.cfg)
	for _, n := range news {
		line := fmt.Sprintf("  node %d: redis-cli%s -p %s", n.ID, flags, portOf(n.Client))
		if n.HTTP != "" {
			line += ", or " + scheme + "://" + n.HTTP
		}
		d.say("%s; status: %s://%s/status", line, d.members.Route.Scheme, n.Admin)
		g.introduced = append(g.introduced, n.ID)
	}
}

// health is what connect dev has seen and told of the health of the cluster.
type health struct {
	seen, reported string // keys of findings
	since, asked   time.Time
	down           map[uint64]int // for how many looks each node has not started
}

// reset causes the next persistent problem to be reported, even if it equals the last one.
func (h *health) reset() {
	h.seen, h.since = "", time.Now()
	if h.reported != "" {
		h.reported = "outdated" // differs from every key
	}
}

// finding is the health of the cluster at one moment.
type finding struct {
	text string
	// key leaves out what changes while the problem stays the same, such as times and indexes; "" = all is well.
	key string
	// lasts says that the problem is in the program, and does not pass like an election or a restart.
	lasts bool
}

// tellHealth prints when a node does not start, and when the health of the cluster has changed.
func (d *dev) tellHealth(ctx context.Context) {
	h := &d.health
	if time.Since(h.asked) < healthPeriod {
		return
	}
	d.tellDown()
	f := d.examine(ctx)
	if h.asked = time.Now(); f.key != h.seen {
		h.seen, h.since = f.key, h.asked
	}
	wait := healthGrace
	if f.lasts || f.key == "" {
		wait = healthPeriod // a command that panics reaches the nodes at slightly different times
	}
	if f.key != h.reported && h.asked.Sub(h.since) >= wait && ctx.Err() == nil {
		h.reported = f.key
		d.say("%s", f.text)
	}
}

// tellDown prints why a node does not start, once. It does so at the second look, because by the first one the other nodes may
// be about to fail too, which ends the command.
func (d *dev) tellDown() {
	down := map[uint64]int{}
	for _, n := range d.nodes {
		if err := n.failure(); err != nil {
			if down[n.ID] = d.health.down[n.ID] + 1; down[n.ID] == 2 {
				d.say("%v\nconnect dev keeps trying to start node %d", err, n.ID)
			}
		}
	}
	d.health.down = down
}

// examine surveys the nodes as connect status does.
func (d *dev) examine(ctx context.Context) finding {
	answers := d.members.Clone().Survey(ctx, remote.FirstGroup)
	rows := overview.Rows(answers, remote.FirstGroup)
	verdict := overview.Verdict(rows)
	if slices.ContainsFunc(answers, isDenied) {
		return d.examineWithoutToken(ctx)
	}
	if verdict == nil {
		return finding{text: "the cluster is healthy again"}
	}
	f := finding{text: verdict.Error(), key: "unhealthy"}
	for _, r := range rows {
		f.key += fmt.Sprint(" ", r.ID, r.Healthy, r.Role == overview.RoleUnreachable, r.Groups.Failed)
		f.lasts = f.lasts || r.Groups.Failed > 0
	}
	for _, a := range answers {
		if g := a.Group(remote.FirstGroup); g != nil && g.Differs != "" {
			f.key, f.lasts = f.key+" differs", true
		}
	}
	advice := d.advise(answers, rows, f.lasts)
	for _, r := range rows {
		if reason := overview.Line(r.Error); d.health.down[r.ID] == 0 && !strings.Contains(advice, reason) {
			f.text += fmt.Sprintf("\n  node %d: %s", r.ID, reason)
		}
	}
	f.text += advice
	return f
}

// advise returns the advice of connect status as far as it applies here, and what connect dev can do. Each line of it
// follows a line break.
func (d *dev) advise(answers []overview.Answer, rows []overview.Row, lasts bool) string {
	if m := overview.Newest(answers, remote.FirstGroup); m != nil && !lasts && len(d.misplaced(m)) > 0 {
		return fmt.Sprintf("\nmembers %s run on ports other than those in the membership, and updating the membership requires a quorum of the other members: "+
			"use the ports that connect member list shows; or %s", overview.IDs(remote.IDsOf(d.misplaced(m))), freshAdvice)
	}
	advice := overview.Next(answers, rows, remote.FirstGroup)
	if len(d.health.down) > 0 { // it would be to start or to replace them, and tellDown has said why that does not help
		advice = slices.DeleteFunc(advice, func(a overview.Advice) bool {
			return a.Member == 0 && !lasts || d.health.down[a.Member] > 0
		})
	}
	text := d.members.AdviceText(advice)
	switch {
	case lasts && d.watcher != nil:
		text += "\nfix the program and save it to restart the nodes; " + freshAdvice
	case lasts:
		text += "\nfix the program and restart connect dev; " + freshAdvice
	}
	return text
}

// examineWithoutToken is examine for a cluster with users whose nodes answer only /readyz.
func (d *dev) examineWithoutToken(ctx context.Context) (f finding) {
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

func isDenied(a overview.Answer) bool {
	e, ok := errors.AsType[*admin.Error](a.Err)
	return ok && (e.Kind == admin.KindDenied || e.Kind == admin.KindForbidden)
}
