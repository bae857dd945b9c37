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

// A member that has lost its WAL rejoins automatically. The rejoin scenario destroys a WAL, and injects a second fault at a
// chosen stage of the rejoin. Some stages are very short, so the round polls for the stage instead of using a fixed delay.

// stage is the progress of a rejoining member.
type stage int

const (
	stageAbsent    stage = iota // no group contains the new replica
	stageLearner                // a learner in some group, and a voter in none
	stagePromoting              // a voter in only some groups, or in a joint configuration
	stageVoter                  // a voter in all groups
	stages
)

func (s stage) String() string {
	return [stages]string{"outside", "as a learner", "during the changes", "as a voter again"}[s]
}

// setback is a fault that is injected while a member rejoins.
type setback string

const (
	oldDiskRestored setback = "old directory put back"
	memberKilled    setback = "power cut"
	memberWiped     setback = "directory lost again"
	leaderKilled    setback = "power cut of a leader"
)

var setbacks = []setback{oldDiskRestored, oldDiskRestored, memberKilled, memberWiped, leaderKilled}

// walLosses are the kinds of disk corruption that force a WAL reset.
var walLosses = []damageKind{directoryLost, directoryLost, logLost, newestCut, endLost}

const (
	// replaceAfter is the minimum allowed value of raft.replace_after.
	replaceAfter = time.Second
	// stageTimeout bounds the wait for a stage. A concurrent fault may keep the member from reaching it, or remove the member.
	stageTimeout      = 6 * time.Second
	stagePollInterval = 5 * time.Millisecond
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
		return r.awaitStage(ctx, a, m, old, time.Now().Add(stageTimeout))
	}}}
}

// awaitStage injects the fault if the member has reached the planned stage or the deadline has passed. Otherwise it reschedules
// itself.
func (r *round) awaitStage(ctx context.Context, a *accident, m *machine, old string, deadline time.Time) error {
	reached, leader := r.stageOf(ctx, m)
	if reached < a.stage && time.Now().Before(deadline) {
		r.later(stagePollInterval, func(ctx context.Context) error { return r.awaitStage(ctx, a, m, old, deadline) })
		return r.restartExited()
	}
	victim := m
	if a.setback == leaderKilled && leader != nil {
		victim = leader
	}
	r.met = append(r.met, reached)
	r.note("%s is %v: %s: %s", m.name, reached, a.setback, victim.name)
	err := switchOff(victim)
	switch a.setback {
	case oldDiskRestored:
		err = errors.Join(err, m.restoreCopy(old))
	case memberWiped:
		m.lostData = true
		err = errors.Join(err, os.RemoveAll(m.disk.data()), m.disk.sync())
	}
	r.later(a.off, r.back(0, victim).do)
	return err
}

// stageOf derives m's stage from another member's status. It also returns the leader of the group in which m is furthest behind.
func (r *round) stageOf(ctx context.Context, m *machine) (reached stage, leader *machine) {
	i := slices.IndexFunc(r.cluster.Nodes, func(other *machine) bool { return other != m && other.Running() && !other.Paused() })
	if i < 0 {
		return stageAbsent, nil
	}
	s, err := r.cluster.Nodes[i].status(ctx)
	if err != nil || len(s.Groups) == 0 {
		return stageAbsent, nil
	}
	byStage := func(a, b admin.Group) int { return int(m.stageIn(&a.Membership) - m.stageIn(&b.Membership)) }
	last, first := slices.MinFunc(s.Groups, byStage), slices.MaxFunc(s.Groups, byStage)
	if reached = m.stageIn(&last.Membership); reached != stageVoter {
		reached = min(m.stageIn(&first.Membership), stagePromoting)
	}
	if i := slices.IndexFunc(r.cluster.Nodes, func(other *machine) bool { return other.ID == last.Leader }); i >= 0 {
		leader = r.cluster.Nodes[i]
	}
	return reached, leader
}

// stageIn returns m's stage in one group.
func (m *machine) stageIn(members *admin.Membership) stage {
	found, isVoter := members.Find(m.ID)
	switch {
	case slices.Contains(members.NewDisks, m.ID):
		return stageLearner
	case !isVoter || found.Incarnation == m.incarnation:
		return stageAbsent
	case members.Joint:
		return stagePromoting
	}
	return stageVoter
}

// stageCounts counts the injected faults by stage.
type stageCounts [stages]int

func (c stageCounts) String() string {
	return fmt.Sprintf("%d times %v, %d %v, %d %v, %d %v", c[stageAbsent], stageAbsent, c[stageLearner], stageLearner,
		c[stagePromoting], stagePromoting, c[stageVoter], stageVoter)
}
