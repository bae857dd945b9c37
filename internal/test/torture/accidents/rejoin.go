package accidents

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/connectraft/connect/internal/operate/admin"
)

// A member that has lost its log rejoins by itself. The accident rejoin destroys a log, watches the
// member come back, and causes a setback at one stage of the return. Some stages last only moments, so
// the round polls for the stage and does not go by the clock.

// stage is how far a member with a new log has come.
type stage int

const (
	outside  stage = iota // no group has its new log
	learning              // it catches up in a group, and votes in none
	changing              // it has got a vote, but not in all groups, or a change is still joint
	inside                // it votes in all groups
	stages
)

func (s stage) String() string {
	return [stages]string{"outside", "as a learner", "during the changes", "as a voter again"}[s]
}

// setback is what happens to a member that rejoins.
type setback string

const (
	oldDiskBack    setback = "old directory put back"
	newcomerKilled setback = "power cut"
	newcomerWiped  setback = "directory lost again"
	leaderKilled   setback = "power cut of a leader"
)

var setbacks = []setback{oldDiskBack, oldDiskBack, newcomerKilled, newcomerWiped, leaderKilled}

// losses are the kinds of damage after which a member needs a new log.
var losses = []damageKind{directoryLost, directoryLost, logLost, newestCut, endLost}

const (
	// replaceAfter is the least that a cluster file allows.
	replaceAfter = time.Second
	// stageMax is how long a round waits for a stage. Another accident may keep the member from reaching
	// it, or remove the member.
	stageMax = 6 * time.Second
	// lookEvery is the interval at which the stage is polled.
	lookEvery = 5 * time.Millisecond
)

func (r *round) rejoin(a *accident, m *machine) []step {
	old := filepath.Join(r.cluster.dir, m.name+".old")
	return []step{{a.begin, func(context.Context) error {
		if err := switchOff(m); err != nil {
			return err
		}
		if err := os.CopyFS(old, os.DirFS(m.disk.data())); err != nil {
			return err
		}
		return r.damageDisk(m, a.damage, a.where)
	}}, r.back(a.end, m), {a.end + a.delay, func(ctx context.Context) error {
		return r.awaitStage(ctx, a, m, old, time.Now().Add(stageMax))
	}}}
}

// awaitStage causes the setback if the member has reached the planned stage, and otherwise schedules
// another look.
func (r *round) awaitStage(ctx context.Context, a *accident, m *machine, old string, deadline time.Time) error {
	reached, leader := r.stageOf(ctx, m)
	if reached < a.stage && time.Now().Before(deadline) {
		r.later(lookEvery, func(ctx context.Context) error { return r.awaitStage(ctx, a, m, old, deadline) })
		return r.startEnded()
	}
	victim := m
	if a.setback == leaderKilled && leader != nil {
		victim = leader
	}
	r.met = append(r.met, reached)
	r.note("%s is %v: %s: %s", m.name, reached, a.setback, victim.name)
	err := switchOff(victim)
	switch a.setback {
	case oldDiskBack:
		err = errors.Join(err, m.restoreCopy(old))
	case newcomerWiped:
		m.harmed = true
		err = errors.Join(err, os.RemoveAll(m.disk.data()), m.disk.sync())
	}
	r.later(a.off, r.back(0, victim).do)
	return err
}

// stageOf asks another member which stage m has reached, and who leads the group in which m is least
// advanced.
func (r *round) stageOf(ctx context.Context, m *machine) (reached stage, leader *machine) {
	i := slices.IndexFunc(r.cluster.members, func(other *machine) bool { return other != m && other.process.Running() && !other.paused })
	if i < 0 {
		return outside, nil
	}
	s, err := r.cluster.members[i].status(ctx)
	if err != nil || len(s.Groups) == 0 {
		return outside, nil
	}
	byStage := func(a, b admin.Group) int { return int(m.stageIn(&a.Membership) - m.stageIn(&b.Membership)) }
	last, first := slices.MinFunc(s.Groups, byStage), slices.MaxFunc(s.Groups, byStage)
	if reached = m.stageIn(&last.Membership); reached != inside {
		reached = min(m.stageIn(&first.Membership), changing)
	}
	if i := slices.IndexFunc(r.cluster.members, func(other *machine) bool { return other.id == last.Leader }); i >= 0 {
		leader = r.cluster.members[i]
	}
	return reached, leader
}

// stageIn derives from a group's membership which stage a machine with a new log has reached there.
func (m *machine) stageIn(members *admin.Membership) stage {
	found, votes := members.Find(m.id)
	switch {
	case slices.Contains(members.NewDisks, m.id):
		return learning
	case !votes || found.Incarnation == m.incarnation:
		return outside
	case members.Joint:
		return changing
	}
	return inside
}

// stageCounts counts setbacks by the stage at which they happened.
type stageCounts [stages]int

func (c stageCounts) String() string {
	return fmt.Sprintf("%d times %v, %d %v, %d %v, %d %v", c[outside], outside, c[learning], learning, c[changing], changing, c[inside], inside)
}
