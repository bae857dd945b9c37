package drive

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/raft/apply"
	"github.com/connectraft/connect/internal/raft/replica"
	"github.com/connectraft/connect/internal/raft/replicaid"
	"github.com/connectraft/connect/snap"
	"github.com/connectraft/connect/wal"
)

// Start starts the group from what this node has on disk. If that is not enough, it reports that the caller has to ask the peers with
// a Startup. It fails if the log is damaged and no peer can have the data.
func (d *Driver) Start() (needsPeers bool, err error) {
	n := d.Node
	d.replica = n.replica.Load()
	d.wal.Store(n.Wal().Group(d.ID))
	d.removal.Store(nil) // of the previous replica
	lostEnd, err := d.openState()
	if err != nil {
		return false, err
	}
	alone, damage := d.alone(), d.Wal().Corruption()
	if damage != nil && n.Retirement() != nil { // else the Startup reports it
		d.Observer.Emit(Notification{Kind: CorruptionFound, Index: damage.FirstIndex, Detail: damage.Error()})
	}
	// If the state does not reach beyond the floor of the damage, the log has only a hole, which peers can fill.
	if lostEnd && (damage == nil || d.openedState.Load().Index > damage.Floor) {
		err := fmt.Errorf("the log ends at index %d and lacks index %d, which the state on disk has: the log has lost its end",
			d.Wal().LastIndex(), d.openedState.Load().Index)
		d.Observer.Emit(Notification{Kind: CorruptionFound, Index: d.openedState.Load().Index, Detail: err.Error()})
		if !alone || n.HasConfiguredPeers { // the other groups may lack something too
			err = n.Retire(d.ID, err)
		}
		if alone {
			return false, OnlyVoterError(err)
		}
		return true, nil
	}
	if damage != nil && alone && !IsOwnFence(damage) {
		return false, OnlyVoterError(damage)
	}
	if !n.mayStartGroups() {
		return true, nil
	}
	isBootstrapping := d.startsWithCluster() && !hasElection(n.Wal())
	if d.beginsEmpty() || isBootstrapping {
		d.New.Store(false) // there is nothing to find out
	}
	if damage != nil {
		return true, nil
	}
	if d.New.Load() && !alone {
		return true, nil
	}
	err = d.startCore()
	needsSnapshot := !alone && errors.Is(err, errNoSnapshot)
	if errors.Is(err, errRetired) || needsSnapshot {
		return true, nil
	}
	return false, err
}

// Step does all that is possible without a further answer. The caller repeats it after each tick and after Observer.OnStartupResponse, until it
// reports that the group has started or returns an error.
//
// A full disk is no error: the group starts when there is room.
func (r *Startup) Step() (done bool, err error) {
	now := r.driver.Node.Peers.Ticks()
	r.woken, r.now = r.tick != 0 && now == r.now, now
	if r.pauseTicks > 0 {
		r.pauseTicks--
		return false, nil
	}
	done, err = r.step()
	if !errors.Is(err, wal.ErrDiskFull) {
		return done, err
	}
	r.driver.Log.Warn("the group waits for room on the disk to begin", "error", err)
	r.pauseTicks = askAgainTicks
	return false, nil
}

func (r *Startup) step() (done bool, err error) {
	d := r.driver
	switch {
	case !d.Node.mayStartGroups() || d.Node.Failed.Load():
		return false, nil
	case d.replica != d.Node.replica.Load(): // Rejoin has stored the UUID, or reset the log
		asks, err := d.Start()
		return !asks && err == nil, err
	case d.New.Load() && !r.decideEmptyLog():
		return false, nil
	}
	for d.Wal().Corruption() != nil {
		if filled, err := r.fillHole(); !filled {
			return false, err
		}
	}
	if r.wantedIndex.Load() != 0 {
		r.askForSnapshot()
		return false, nil
	}
	if err := r.adoptTerm(); err != nil {
		return false, err
	}
	switch err = d.startCore(); {
	case errors.Is(err, errNoSnapshot):
		r.wantSnapshot()
	case !errors.Is(err, errRetired):
		r.forgetEntries()
		return err == nil, err
	}
	return false, nil
}

// errRetired is why a group does not start before the node has a new log.
var errRetired = errors.New("the replica is retired")

// startCore restores the state machine, makes the core, and hands it to the event loop.
func (d *Driver) startCore() error {
	if !d.Node.markStarted() {
		return errRetired
	}
	if covered := d.Wal().CoveredCorruption(); covered != nil { // harmless, but the disk may be failing
		d.Observer.Emit(Notification{Kind: CorruptionFound, Index: covered.FirstIndex, Detail: "a snapshot covers it: " + covered.Error()})
	}
	begins := d.IsNew() && !d.beginsEmpty()
	if err := d.bootstrap(); err != nil {
		return err
	}
	if err := d.recoverState(); err != nil {
		return err
	}
	state, applied := d.Wal().State(), d.Applier.Applied()
	state.Commit = min(max(state.Commit, applied), d.Wal().LastIndex())
	core, err := d.newCore(state, begins)
	if err != nil {
		return err
	}
	d.Term.Store(state.Term)
	d.Commit.Store(state.Commit)
	d.compactable.Store(applied)
	d.Log.Info("group started", "term", state.Term, "commit", state.Commit, "applied", applied,
		"last", d.Wal().LastIndex())
	d.Observer.Emit(Notification{Kind: GroupStarted, Term: state.Term, Index: applied})
	d.publishMembers(core)
	d.Observer.OnStart()
	d.Events.Post(Event{Kind: EventStart, Core: core})
	d.markBegun()
	return nil
}

// markBegun lets the group admit commands, which follow its core in the inbox. Both the starting goroutine and the event loop call it,
// because either may be first. So the group counts as begun when Start returns, and before its core does anything.
func (g *Group) markBegun() {
	g.New.Store(false)
	g.startedAt.Store(g.Node.Peers.Ticks())
	g.Started.Store(true)
}

// newCore makes the core of the group on its log. begins says that the group is being bootstrapped.
func (d *Driver) newCore(state wal.State, begins bool) (*replica.Replica, error) {
	o, members := &d.Node.Options, d.Applier.Membership()
	return replica.New(replica.Config{
		Group:          d.ID,
		ID:             d.Node.ID(),
		ElectionTicks:  o.ElectionTicks,
		HeartbeatTicks: o.HeartbeatTicks,
		Storage:        &storage{Group: d.Wal(), driver: d, hardState: state, confState: members.State},
		Applied:        d.Applier.Applied(),
		Version:        members.Version,
		Lease:          o.Lease,
		Bootstrapped:   begins,
		EntryBytes:     o.EntryBytes,
		InflightBytes:  uint64(o.InflightBytes),
		AppendsAhead:   appendsAhead,
		ReadSeed:       d.Node.Process.Random(),
		ReviseSystem:   (&sessionLimit{group: d.Group}).revise,
		Admit:          d.Node.reserveMemory,
		Scratch:        &d.loop.scratch,
		Logger:         raftLogger{d.Log},
	})
}

// appendsAhead is how many appends of new entries a leader hands out before the first is durable. What comes meanwhile
// waits for the log writer anyway, and becomes one entry instead of several.
const appendsAhead = 1

// bootstrapTerm is the term of the imaginary snapshot.
const bootstrapTerm = 1

// bootstrap writes the first state of a new group. All first members start from the same imaginary snapshot at index 1, which holds
// the membership and an empty state machine. Any other node starts with nothing, until a leader sends it a snapshot.
func (g *Group) bootstrap() error {
	if g.Wal().LastIndex() > 0 || g.Wal().State() != (wal.State{}) || g.beginsEmpty() {
		return nil
	}
	return g.Node.Process.Append(wal.Update{
		Group: g.ID,
		State: &wal.State{Term: bootstrapTerm, Commit: 1},
		Mark:  &wal.Mark{Index: 1, Term: bootstrapTerm, ConfState: g.firstVoters()},
	})
}

// firstVoters is the membership that a group begins with.
func (g *Group) firstVoters() *pb.ConfState {
	if g.startsWithCluster() {
		return &pb.ConfState{Voters: slices.Clone(g.Node.replica.Load().initialVoters)}
	}
	return &pb.ConfState{Voters: slices.Sorted(slices.Values(g.InitialMembers))}
}

// startsWithCluster reports whether the initial voters of the group are those that were agreed in the bootstrap.
func (g *Group) startsWithCluster() bool {
	return !g.Created && g.Node.replica.Load().initialVoters != nil
}

// IsNew reports whether the log has neither data nor damage of the group.
func (g *Group) IsNew() bool {
	return g.Wal().LastIndex() == 0 && g.Wal().State() == (wal.State{}) && g.Wal().Corruption() == nil
}

// beginsEmpty reports whether the group has to wait for a snapshot from a leader: its log is empty, and this replica is no initial voter,
// as after a rejoin. It must not bootstrap, because it does not know the initial voters for sure. Changes applied to a wrong initial
// membership would give wrong members.
func (g *Group) beginsEmpty() bool {
	isFirst := slices.Contains(g.firstVoters().GetVoters(), g.Node.ID()) && !g.missedBootstrap.Load() && g.Wal().State() == (wal.State{})
	return g.Wal().LastIndex() == 0 && !isFirst
}

// inherits reports whether a snapshot or state was left by the previous replica, while this one has nothing yet. The group starts from
// it, because it holds only committed entries.
func (g *Group) inherits(m *snap.Manifest) bool {
	self := g.Node.ID()
	return replicaid.IsRandom(self) && g.Wal().LastIndex() == 0 && !IsMember(m.ConfState, self)
}

// alone reports whether no other node can have data of a group that has not started. A learner in the newest snapshot counts, because
// it may vote by now. Without a snapshot only the first members are known, so the options decide.
func (g *Group) alone() bool {
	known := slices.Equal(AllIDs(g.knownMembers()), []uint64{g.Node.ID()})
	return known && (len(g.Snapshots.Store.List()) > 0 || g.openedState.Load() != nil || !g.Node.HasConfiguredPeers)
}

// knownMembers returns the newest membership on disk, for a group that has not started.
func (g *Group) knownMembers() *pb.ConfState {
	snapshots, mark := g.Snapshots.Store.List(), g.Wal().Mark()
	if m := g.openedState.Load(); m != nil && m.Index >= mark.Index && (len(snapshots) == 0 || m.Index >= snapshots[0].Index) {
		return m.ConfState
	}
	switch {
	case len(snapshots) > 0 && snapshots[0].Index >= mark.Index: // the newest
		return snapshots[0].ConfState
	case mark.ConfState != nil: // may be older than the index of the mark
		return mark.ConfState
	}
	return g.firstVoters()
}

// IsOwnFence reports whether damage is only a fence that Retire or an earlier release has put into the log: real damage names a file.
// Such a node has peers to ask, even if neither the options nor a snapshot names them.
func IsOwnFence(d *wal.CorruptionError) bool { return d.File == "" && d.Group != 0 }

// errNoSnapshot is why a group does not begin whose log begins after a snapshot that is gone, or cannot be read.
var errNoSnapshot = errors.New("no usable snapshot reaches it")

// recoverState loads the newest snapshot that the group can go on from. Entries after it are applied again when raft
// hands them out.
func (g *Group) recoverState() error {
	mark, a := g.Wal().Mark(), g.Applier
	if taken, err := g.startFromState(mark); taken || err != nil {
		return err
	}
	var failures []error
	if a.commits.failure != nil {
		failures = append(failures, a.commits.failure)
	}
	for _, m := range g.usableSnapshots(mark) {
		err := a.loadSnapshot(m.Index)
		if err == nil {
			g.Snapshots.newest.Store(&m)
			g.openedState.Store(nil)
			if err := g.resetLogAfter(&m); err != nil {
				return err
			}
			return a.commitRestored()
		}
		if errors.Is(err, ErrClosed) {
			return err
		}
		g.Log.Error("snapshot of no use, trying an older one", "index", m.Index, "error", err)
		g.Observer.Emit(Notification{Kind: CorruptionFound, Index: m.Index, Detail: err.Error()})
		failures = append(failures, err)
		if err := g.discardState(); err != nil {
			return err
		}
	}
	if err := g.discardState(); err != nil {
		return err
	}
	if a.partlyRestored { // what it holds of the snapshot would be applied once more
		return fmt.Errorf("the state machine does not take its snapshot: %w", errors.Join(failures...))
	}
	if mark.Index > 1 {
		return fmt.Errorf("the log begins at index %d and %w: %w", mark.Index+1, errNoSnapshot,
			cmp.Or(errors.Join(failures...), errors.New("there is none")))
	}
	first := mark.ConfState
	if g.beginsEmpty() {
		first = &pb.ConfState{}
	}
	// The first members get no addresses here: the options of the nodes may differ, and the membership must be the same on all.
	a.stage.Init(apply.Position{Index: mark.Index, Term: mark.Term, Members: first}, nil)
	a.publish()
	return a.commitRestored()
}

// usableSnapshots returns the snapshots that the group can start from, the best first. A snapshot that replaces the log came from a
// peer just before the node stopped. It is used only if the log is useless without it; otherwise raft decides about it again.
func (g *Group) usableSnapshots(mark wal.Mark) []snap.Manifest {
	var fit, replace []snap.Manifest
	for _, m := range g.Snapshots.Store.List() {
		if g.replacesLog(&m) && !g.inherits(&m) {
			replace = append(replace, m)
		} else if g.continuesFrom(&m, mark) || g.inherits(&m) {
			fit = append(fit, m)
		}
	}
	if mark.Index > 1 {
		return append(fit, replace...)
	}
	return fit
}

// continuesFrom reports whether the log goes on where a snapshot ends.
func (g *Group) continuesFrom(m *snap.Manifest, mark wal.Mark) bool {
	if m.Index < mark.Index || m.Index > g.Wal().LastIndex() {
		return false
	}
	term, err := g.Wal().Term(m.Index)
	return err == nil && term == m.Term
}

// replacesLog reports whether a snapshot ends beyond the log, or where that has another entry. What it holds was committed,
// so the log may begin after it.
func (g *Group) replacesLog(m *snap.Manifest) bool {
	if m.Index > g.Wal().LastIndex() {
		return true
	}
	term, err := g.Wal().Term(m.Index)
	return err == nil && term != m.Term
}

// resetLogAfter makes the log begin after a snapshot, if that snapshot replaces it.
func (g *Group) resetLogAfter(m *snap.Manifest) error {
	if !g.replacesLog(m) {
		return nil
	}
	state := g.Wal().State()
	if m.Term > state.Term {
		state.Term, state.Vote = m.Term, 0
	}
	state.Commit = m.Index
	return g.Node.Process.Append(wal.Update{Group: g.ID, State: &state,
		Mark: &wal.Mark{Index: m.Index, Term: m.Term, ConfState: m.ConfState}})
}
