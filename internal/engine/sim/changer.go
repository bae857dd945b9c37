package sim

import (
	"errors"
	"iter"
	"math/rand/v2"
	"slices"

	"github.com/connectraft/connect/internal/engine/cluster/membership"
	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/engine/raft/drive"
)

// changeRun runs a membership.Changer in a coroutine, and is its environment. It corresponds to one call of Group.ChangeMembership.
type changeRun struct {
	g        *group
	deadline int64
	resume   func() (struct{}, bool)
	suspend  func(struct{}) bool
	stop     func()
	isDone   bool
}

var errCanceled = errors.New("sim: change canceled")

// startRandomChange adds, removes or replaces a random member.
func (w *world) startRandomChange(o *groupOracle, r *rand.Rand) {
	var change membership.Change
	for _, i := range r.Perm(len(w.hosts))[:min(len(w.hosts), 1+r.IntN(2))] {
		h := w.hosts[i]
		switch role, _ := h.roleIn(o.now().state); {
		case !o.used[h.id] && !h.lost:
			change.Add = append(change.Add, h.asMember())
		case role == learner && r.IntN(2) == 0:
			change.Promote = append(change.Promote, h.id)
		default:
			change.Remove = append(change.Remove, h.id)
		}
	}
	change.Version = choose(r, 0, o.now().index)
	w.startChange(o, change, r)
}

func (h *host) asMember() apply.Member {
	return apply.Member{ID: h.id, Address: "host" + idString(h.id)}
}

// startChange starts a change on a random member. It returns nil if that member is not running.
func (w *world) startChange(o *groupOracle, change membership.Change, r *rand.Rand) *changeRun {
	p := w.running(choose(r, drive.AllIDs(o.now().state)...))
	if p == nil || !p.opened || p.group(o.id).core() == nil {
		return nil
	}
	run := &changeRun{g: p.group(o.id), deadline: w.now + int64(20*w.plan.config.electionTime())}
	changer := membership.NewChanger(run.g.drive.Group, change, run)
	for _, m := range change.Add {
		changer.Replicas[m.ID] = w.host(m.ID).replicaID
	}
	run.resume, run.stop = iter.Pull(func(yield func(struct{}) bool) {
		run.suspend = yield
		err := changer.Run()
		run.isDone = true
		w.trace.say("n%d g%d change %+v returns %v", p.h.id, o.id, change, err)
		if err == nil && !p.dead {
			run.checkComplete(change, changer.Report.Membership.Version)
		}
	})
	p.changeRuns = append(p.changeRuns, run)
	p.after(0, func() { run.resume() })
	return run
}

func (c *changeRun) isRunning() bool { return c != nil && !c.isDone && !c.g.p.dead }

// checkComplete checks a successful change against the committed configuration with the version that it has returned.
func (c *changeRun) checkComplete(change membership.Change, version uint64) {
	w, o := c.g.w, c.g.w.oracle.group(c.g.id)
	w.stats.reached.add(changeCompleted, true)
	state := o.configAt(version).state
	isListed := func(member uint64) bool { return len(w.host(member).replicasIn(state)) > 0 }
	lacksVote := func(member uint64) bool { return roleOf(state, drive.ReplicaOf(state, member)) != voter }
	voters := slices.Clone(change.Promote)
	for _, m := range change.Add {
		voters = append(voters, m.ID)
	}
	if isJoint(state) || slices.ContainsFunc(change.Remove, isListed) || slices.ContainsFunc(voters, lacksVote) {
		w.violated("membership", "change %+v of group %d succeeds with the configuration %v", change, o.id, state)
	}
	// A node that removes itself can no longer query the versions of the other members.
	needsQuorum := len(change.Remove) > 0 && !slices.Contains(change.Remove, c.g.p.h.id)
	if needsQuorum && !majority(state, func(id uint64) bool { return o.appliedVersions[id] >= version }) {
		w.violated("membership", "change %+v of group %d succeeds before a quorum has applied version %d", change, o.id, version)
	}
}

// await runs start as a separate event, and suspends the coroutine until that operation is done.
func (c *changeRun) await(start func(done func(error))) (err error) {
	p := c.g.p
	if p.w.healed || p.w.now > c.deadline {
		return errCanceled
	}
	p.after(0, func() {
		start(func(result error) {
			err = result
			p.after(0, func() { c.resume() })
		})
	})
	if !c.suspend(struct{}{}) {
		return errCanceled
	}
	return err
}

func (c *changeRun) Call(r membership.GroupRequest) (report membership.GroupReport, err error) {
	err = c.await(func(done func(error)) {
		c.g.p.callGroup(r, (*group).proposeForOperator, func(response membership.GroupReport, err error) {
			report = response
			done(err)
		})
	})
	return report, err
}

// proposeForOperator proposes a step of a Changer, unless it would leave the group without a quorum of intact disks.
func (g *group) proposeForOperator(step membership.ConfStep, done func(error)) {
	if err := membership.AddIncarnations(&step, g.drive.Applier.Membership(), g.p.connected()); err != nil {
		done(err)
		return
	}
	c := g.w.newChange(g.w.oracle.group(g.id), step.Changes, step.Version, step.Members...)
	if g.w.healed || !g.w.keepsQuorum(c) {
		done(drive.ErrChangePending)
		return
	}
	c.done = func(err error) {
		if err == nil {
			g.w.deleteRemoved(c)
		}
		done(err)
	}
	c.group.startHosts(step.Members)
	c.submit(g)
}

func (c *changeRun) PollVersions(replicas []uint64) iter.Seq2[uint64, bool] {
	return func(yield func(uint64, bool) bool) {
		for _, id := range replicas {
			version := uint64(0)
			if report, err := c.Call(membership.GroupRequest{Kind: membership.Inspect, Peer: id, Group: c.g.id}); err == nil {
				version = report.Membership.Version
			}
			peer := c.g.p.listenerAt(id)
			if !yield(version, peer != nil && peer.removed[c.g.p.id]) {
				return
			}
		}
	}
}

func (c *changeRun) Sleep() error {
	return c.await(func(done func(error)) { c.g.p.after(c.g.p.tickPeriod(), func() { done(nil) }) })
}

func (c *changeRun) CatchUp() error {
	return c.await(func(done func(error)) { c.g.submitSystem(nil, done) })
}

func (c *changeRun) Decommission(member uint64) error {
	return c.await(func(done func(error)) { c.g.submitSystem(apply.Decommission(member, true), done) })
}

func (c *changeRun) Connected() map[uint64]uint64  { return c.g.p.connected() }
func (c *changeRun) Membership() *apply.Membership { return c.g.drive.Applier.Membership() }
func (c *changeRun) OnProgress(phase membership.Phase, _ []membership.Progress) {
	c.g.note("change phase", uint64(phase))
}
