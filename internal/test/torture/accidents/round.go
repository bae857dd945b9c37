package accidents

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/test/disktest"
	"github.com/connectraft/connect/internal/test/harness"
	"github.com/connectraft/connect/internal/test/torture"
)

// round is one cluster with its accidents. Except for the clients, one goroutine does everything.
type round struct {
	plan           plan
	cluster        *cluster
	operator       *operator
	traffic        *traffic
	began          time.Time
	groups         []uint64 // that are to exist
	orders         []*order // that are not done yet
	attempts       []*attempt
	diary          []string // what was done, with times
	accidentsBegan time.Time
	first          []*machine // the members when the accidents began
	agenda         []step     // what is still to happen, the next one first
	met            []stage    // at which setbacks happened
}

// step is one moment of an accident.
type step struct {
	at time.Duration
	do func(ctx context.Context) error
}

func newRound(p plan, o Options, s *store, dir, host string) (*round, error) {
	r := &round{plan: p, began: time.Now(), groups: []uint64{1}}
	r.cluster = &cluster{dir: dir, host: host, store: s}
	r.cluster.Cluster = harness.Cluster[*machine]{ClusterID: "accidents", Config: filepath.Join(dir, "cluster.toml"),
		Program: o.Program, Prepare: harness.SetProcessGroup,
		Tables: fmt.Sprintf("[raft]\ntick = \"%v\"\nelection_ticks = 10\nreplace_after = \"%v\"\n"+
			"[log]\nsegment = \"64KiB\"\ncache = \"1MiB\"\n[snapshot]\nentries = %d\n"+
			"[limits]\ncommand = \"8KiB\"\nentry = \"16KiB\"\nrequest_timeout = \"2s\"\n",
			disktest.Tick(30*time.Millisecond), replaceAfter, p.entries)}
	cli := harness.CLI{Binary: o.Command, LogPath: filepath.Join(dir, "operator.log"), Epoch: r.began}
	r.operator = &operator{cli, r.cluster.Config}
	for range p.size {
		if _, err := r.cluster.newMachine(false); err != nil {
			return r, err
		}
	}
	return r, nil
}

// note adds a line to the diary.
func (r *round) note(format string, args ...any) {
	r.diary = append(r.diary, fmt.Sprintf("%5.2f s  ", time.Since(r.began).Seconds())+fmt.Sprintf(format, args...))
}

// calmMax is the time limit for any step while nothing is broken.
const calmMax = time.Minute

// prepare starts the cluster, makes its groups, and replaces as many of the first members as the plan says.
func (r *round) prepare(ctx context.Context) error {
	if err := r.startAll(); err != nil {
		return err
	}
	if err := r.awaitHealth(ctx); err != nil {
		return err
	}
	for group := uint64(2); group <= r.plan.groups; group++ {
		if err := r.operator.complete(ctx, "group", "create", fmt.Sprint(group)); err != nil {
			return err
		}
		r.groups = append(r.groups, group)
	}
	r.traffic = startTraffic(ctx, r.began, r.plan.seed, r.groups, r.cluster.Nodes)
	if r.plan.replaced > 0 {
		order, err := r.replacement(r.cluster.Nodes[:r.plan.replaced])
		if err != nil {
			return err
		}
		if err := r.operator.complete(ctx, order.words...); err != nil {
			return err
		}
		if err := order.then(); err != nil {
			return err
		}
	}
	if err := r.awaitHealth(ctx); err != nil {
		return err
	}
	for _, m := range r.cluster.Nodes {
		s, err := m.status(ctx)
		if err != nil {
			return err
		}
		m.incarnation = s.Self.Incarnation
	}
	r.note("%d members, %d groups, %d of the first members were replaced", len(r.cluster.Nodes),
		len(r.groups), r.plan.replaced)
	return nil
}

func (r *round) startAll() error {
	var errs []error
	for _, m := range r.cluster.Nodes {
		errs = append(errs, r.cluster.start(m))
	}
	return errors.Join(errs...)
}

// awaitHealth waits until all members serve and the cluster knows their directories: before that no node could
// tell that one was lost.
func (r *round) awaitHealth(ctx context.Context) error {
	if err := harness.Poll(ctx, calmMax, func() error { return r.healthy(ctx) }); err != nil {
		return fmt.Errorf("not healthy, with nothing broken: %w", err)
	}
	return nil
}

// healthy returns nil when every member is ready, and every group has just these members as its voters, with the logs that they
// have now.
func (r *round) healthy(ctx context.Context) error {
	want := map[uint64]uint64{} // incarnations by id
	for _, m := range r.cluster.Nodes {
		if reported := m.reported(ctx); reported != ready {
			return fmt.Errorf("%s (node %d): %s", m.name, m.ID, reported)
		}
		s, err := m.status(ctx)
		if err != nil {
			return err
		}
		want[m.ID] = s.Self.Incarnation
	}
	for _, group := range r.groups {
		members, err := r.membership(ctx, group)
		if err != nil {
			return err
		}
		voters := map[uint64]uint64{}
		for _, v := range members.Voters {
			voters[v.ID] = v.Incarnation
		}
		if learners := len(members.Learners) + len(members.NewDisks); !maps.Equal(voters, want) || members.Joint || learners > 0 {
			return fmt.Errorf("group %d has the voters and incarnations %v, joint: %t, and %d learners, want %v", group, voters,
				members.Joint, learners, want)
		}
	}
	return nil
}

// membership asks one member after the other for the members of a group, and takes the newest answer.
func (r *round) membership(ctx context.Context, group uint64) (newest admin.Membership, err error) {
	for _, m := range r.cluster.Nodes {
		var answer admin.Membership
		problem := m.admin.GetJSON(ctx, fmt.Sprintf("/v1/members?group=%d", group), &answer)
		if err = errors.Join(err, problem); problem == nil && answer.Version >= newest.Version {
			newest = answer
		}
	}
	if len(newest.Voters) > 0 {
		return newest, nil
	}
	return newest, fmt.Errorf("group %d runs nowhere: %w", group, err)
}

// runAccidents carries out the accidents of the plan.
func (r *round) runAccidents(ctx context.Context) error {
	r.accidentsBegan = time.Now()
	r.first = slices.Clone(r.cluster.Nodes)
	for i := range r.plan.accidents {
		a := &r.plan.accidents[i]
		var victims []*machine
		for _, v := range a.victims {
			victims = append(victims, r.first[v])
		}
		r.schedule(r.steps(a, victims)...)
	}
	for len(r.agenda) > 0 {
		s := r.agenda[0]
		r.agenda = r.agenda[1:]
		if !torture.Sleep(ctx, time.Until(r.accidentsBegan.Add(s.at))) {
			return context.Cause(ctx)
		}
		if err := s.do(ctx); err != nil {
			return err
		}
	}
	return nil
}

func (r *round) schedule(steps ...step) {
	r.agenda = append(r.agenda, steps...)
	slices.SortStableFunc(r.agenda, func(a, b step) int { return cmp.Compare(a.at, b.at) })
}

// later schedules a step for some time from now.
func (r *round) later(after time.Duration, do func(ctx context.Context) error) {
	r.schedule(step{time.Since(r.accidentsBegan) + after, do})
}

// steps says what happens when in an accident.
func (r *round) steps(a *accident, victims []*machine) []step {
	switch a.kind {
	case powerCut:
		return r.powerCut(a, victims)
	case damage:
		return r.damage(a, victims[0])
	case restore:
		return r.restore(a, victims[0])
	case rejoin:
		return r.rejoin(a, victims[0])
	case pause:
		return r.pause(a, victims)
	case transfer:
		return []step{{a.begin, func(ctx context.Context) error {
			r.note("leadership of group %d to %s", a.group, victims[0].name)
			return r.give(ctx, &order{words: []string{"transfer", fmt.Sprint(victims[0].ID), "--group",
				fmt.Sprint(a.group)}}, 0)
		}}}
	}
	return r.change(a, victims)
}

func names(machines []*machine) string {
	var list []string
	for _, m := range machines {
		list = append(list, m.name)
	}
	return strings.Join(list, "")
}

func (r *round) powerCut(a *accident, victims []*machine) []step {
	steps := []step{{a.begin, func(context.Context) error {
		r.note("power cut: %s", names(victims))
		return switchOff(victims...)
	}}}
	for i, m := range victims {
		steps = append(steps, r.back(a.returns[i], m))
	}
	return steps
}

func (r *round) back(at time.Duration, m *machine) step {
	return step{at, func(context.Context) error {
		err := r.cluster.switchOn(m)
		if m.off == 0 {
			r.note("%s starts", m.name)
		}
		return err
	}}
}

func (r *round) damage(a *accident, m *machine) []step {
	return []step{{a.begin, func(context.Context) error {
		if err := switchOff(m); err != nil {
			return err
		}
		return r.damageDisk(m, a.damage, a.where)
	}}, r.back(a.end, m)}
}

// damageDisk damages the disk of a machine that is off.
func (r *round) damageDisk(m *machine, kind damageKind, where float64) error {
	s := &damager{r.operator.Binary, m.disk.data(), where}
	what, err := s.inflict(kind)
	if errors.Is(err, errNothing) {
		what, err = "nothing: "+err.Error(), nil
	} else if kind != snapshotsLost && kind != snapshotsFlipped {
		m.lostData = true
	}
	r.note("power cut and damage: %s: %s (%s)", m.name, kind, what)
	return errors.Join(err, m.disk.sync())
}

// restoreAfter is the time from copying a disk to rolling it back. restoreOff is how long the machine
// then stays off: until the others have a leader with every acknowledged write. Before that the node
// could vote for a candidate that lacks some, and no node could know.
const restoreAfter, restoreOff = 700 * time.Millisecond, 1500 * time.Millisecond

func (r *round) restore(a *accident, m *machine) []step {
	backup := filepath.Join(r.cluster.dir, m.name+".backup")
	return []step{{a.begin, func(context.Context) error {
		r.note("backup of the disk of %s", m.name)
		// The node is paused during the copy, so the copy is what a snapshot of the disk could hold.
		if err := m.Pause(); err != nil {
			return err
		}
		return errors.Join(os.CopyFS(backup, os.DirFS(m.disk.data())), m.Resume())
	}}, {a.begin + restoreAfter, func(context.Context) error {
		r.note("disk of %s set back to its backup", m.name)
		if err := switchOff(m); err != nil {
			return err
		}
		m.lostData = true
		return m.restoreCopy(backup)
	}}, r.back(max(a.end, a.begin+restoreAfter+restoreOff), m)}
}

func (r *round) pause(a *accident, victims []*machine) []step {
	var paused []*machine
	return []step{{a.begin, func(context.Context) error {
		for _, m := range victims {
			if m.Pause() == nil {
				paused = append(paused, m)
			}
		}
		r.note("paused: %s", names(paused))
		return nil
	}}, {a.end, func(context.Context) error {
		for _, m := range paused {
			_ = m.Resume() // fails if the node is down
		}
		r.note("resumed: %s", names(paused))
		return nil
	}}}
}

// change has the operator start a command that is interrupted, and repeat it at the end of the accident.
func (r *round) change(a *accident, victims []*machine) []step {
	var given *order
	return []step{{a.begin, func(ctx context.Context) (err error) {
		if given, err = r.order(a, victims); err != nil {
			return err
		}
		r.note("connect %s", strings.Join(given.words, " "))
		r.orders = append(r.orders, given)
		return r.give(ctx, given, a.lines)
	}}, {a.end, func(ctx context.Context) error {
		return r.again(ctx, given)
	}}}
}

// order returns the operator's command for a change.
func (r *round) order(a *accident, victims []*machine) (*order, error) {
	switch a.kind {
	case createGroup:
		return &order{words: []string{"group", "create", fmt.Sprint(a.group)}, then: func() error {
			r.groups = append(r.groups, a.group)
			return nil
		}}, nil
	case removeGroup:
		r.groups = slices.DeleteFunc(r.groups, func(g uint64) bool { return g == a.group })
		return &order{words: []string{"group", "remove", fmt.Sprint(a.group)}}, nil
	case remove:
		return &order{words: []string{"member", "remove", fmt.Sprint(victims[0].ID)},
			then: func() error { return r.dismiss(victims) }}, nil
	case replace:
		return r.replacement(victims)
	}
	m, err := r.newMember()
	if err != nil {
		return nil, err
	}
	return &order{words: []string{"member", "add", m.Admin}}, nil
}

// newMember starts a node that waits to be added.
func (r *round) newMember() (*machine, error) {
	m, err := r.cluster.newMachine(true)
	if err != nil {
		return nil, err
	}
	return m, r.cluster.start(m)
}

// replacement puts a new machine in the place of each of the old ones.
func (r *round) replacement(old []*machine) (*order, error) {
	old = slices.Clone(old)
	o := &order{words: []string{"member", "replace"}, then: func() error { return r.dismiss(old) }}
	for _, m := range old {
		fresh, err := r.newMember()
		if err != nil {
			return nil, err
		}
		o.words = append(o.words, fmt.Sprintf("%d=%s", m.ID, fresh.Admin))
	}
	return o, nil
}

func (r *round) dismiss(machines []*machine) error {
	r.note("taken out of the file and switched off: %s", names(machines))
	for _, m := range machines {
		if err := r.cluster.dismiss(m); err != nil {
			return err
		}
	}
	if r.traffic != nil {
		r.traffic.setMembers(r.cluster.Nodes)
	}
	return nil
}

// give starts a command in the background.
func (r *round) give(ctx context.Context, o *order, lines int) error {
	invocation, err := r.operator.Start(ctx, r.operator.withFlags(o.words), lines)
	if err == nil {
		r.attempts = append(r.attempts, &attempt{invocation, o})
	}
	return err
}

// again repeats an order unless it has succeeded or is running.
func (r *round) again(ctx context.Context, o *order) error {
	if err := r.reap(); err != nil || !slices.Contains(r.orders, o) {
		return err
	}
	if slices.ContainsFunc(r.attempts, func(a *attempt) bool { return a.order == o }) {
		return nil
	}
	if o.last != o.lastLogged {
		r.note("again: connect %s: %s", strings.Join(o.words, " "), o.last)
		o.lastLogged = o.last
	}
	return r.give(ctx, o, 0)
}

// reap collects the commands that have ended, and runs the follow-up of those that succeeded.
func (r *round) reap() error {
	var errs []error
	r.attempts = slices.DeleteFunc(r.attempts, func(a *attempt) bool {
		if a.Running() {
			return false
		}
		if err := a.Err(); err != nil {
			a.order.last, a.order.next = err.Error(), time.Now().Add(300*time.Millisecond)
			return true
		}
		if i := slices.Index(r.orders, a.order); i >= 0 {
			r.note("done: connect %s", strings.Join(a.order.words, " "))
			r.orders = slices.Delete(r.orders, i, i+1)
			if a.order.then != nil {
				errs = append(errs, a.order.then())
			}
		}
		return true
	})
	return errors.Join(errs...)
}

// close ends everything that the round has started.
func (r *round) close() error {
	for _, a := range r.attempts {
		a.Kill()
	}
	if r.traffic != nil {
		r.traffic.end()
	}
	return r.cluster.close()
}
