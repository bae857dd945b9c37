package drive

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/apply"
	"github.com/connectraft/connect/internal/replica"
	"github.com/connectraft/connect/snap"
	"github.com/connectraft/connect/wal"
)

// Start begins the group if this node alone knows enough for that. Otherwise it reports that the others have to be
// asked first, with a Repair. A group of which no other node can know anything does not start without its log.
func (d *Driver) Start() (asks bool, err error) {
	lostEnd, err := d.openState()
	if err != nil {
		return false, err
	}
	alone, damage := d.alone(), d.Wal.Damage()
	if lostEnd && (alone || !d.knowsLostEnd(damage)) {
		if err := d.fenceEnd(alone); err != nil {
			return false, err
		}
		damage = d.Wal.Damage()
	}
	if damage != nil && damage.Rejoined != 0 { // no other node needs to be asked again, nor the leader to step down
		if err := d.begin(0); !errors.Is(err, errNoSnapshot) {
			return false, err
		}
		return true, nil
	}
	if damage != nil && alone && !IsOwnFence(damage) {
		return false, OnlyVoterError(damage)
	}
	if d.waitsToBeAdded() {
		d.New.Store(false)
	}
	if damage != nil || d.New.Load() && !alone {
		return true, nil
	}
	err = d.begin(0)
	if !alone && errors.Is(err, errNoSnapshot) {
		return true, nil
	}
	return false, err
}

// knowsLostEnd reports whether this start, or one before it, has found already that the log lacks what the state on
// disk has. The damage that the log knows of may be all that is missing.
func (d *Driver) knowsLostEnd(damage *wal.DamageError) bool {
	if damage == nil || damage.Rejoined != 0 {
		return false
	}
	return damage.OpenEnd || d.committed.Load().Index <= damage.Floor
}

// begin brings the group to life: from its log and its newest snapshot, or as a new one. A fence that is not 0 is the
// highest term that the others know; far above it the group must start, fenced. That happens once for each loss: a member
// that starts again and again would cost the group its leader each time.
func (d *Driver) begin(fence uint64) error {
	n := d.Node
	if fence != 0 {
		fence += unseenTerms
		// Over restarts too, until the group is whole: a lost data directory does not show any more once there is
		// something in it.
		if err := n.Process.OnLog(func() error { return n.Wal.Fence(d.ID) }); err != nil {
			return err
		}
	}
	asked, damage := fence != 0, d.Wal.Damage()
	if covered := d.Wal.Covered(); covered != nil { // whose repair is done, but the disk may damage more
		d.Shell.Emit(Event{Kind: DamageFound, Index: covered.FirstIndex, Detail: "a snapshot covers it: " + covered.Error()})
	}
	empty, begins := d.beginsEmpty(), d.IsNew()
	if err := d.bootstrap(); err != nil {
		return err
	}
	if err := d.recoverState(); err != nil {
		return err
	}
	state, applied := d.Wal.State(), d.Applier.Applied()
	state.Commit = min(max(state.Commit, applied), d.Wal.LastIndex())
	if fence != 0 {
		// The others go on while this node waits for a snapshot of theirs, which may be of a higher term than they had
		// told.
		fence = max(fence, state.Term)
		state.Term, state.Vote = fence+1, 0
		if err := n.Process.Append(wal.Update{Group: d.ID, State: &state}); err != nil {
			return err
		}
		if d.Wal.Damage().Resume == 0 { // else the next start asks again who has what is missing
			if err := n.Process.OnLog(func() error { return n.Wal.Rejoin(d.ID, fence) }); err != nil {
				return err
			}
		}
	} else if damage != nil {
		fence = damage.Rejoined
	}
	if fence != 0 {
		d.Log.Warn("the log has lost its end; the group is fenced", "above_term", fence)
		d.Fenced.Store(true)
		d.Shell.Emit(Event{Kind: GroupFenced, Term: fence})
	}
	if empty {
		// A vote of this node would be that of an earlier life that no member knows of; see fence.go of the core. The
		// first snapshot lifts it.
		fence = max(fence, bootstrapTerm)
	}
	core, err := d.newCore(state, fence, begins && fence == 0)
	if err != nil {
		return err
	}
	d.Term.Store(state.Term)
	d.Commit.Store(state.Commit)
	d.compactable.Store(applied)
	d.Log.Info("group started", "term", state.Term, "commit", state.Commit, "applied", applied,
		"last", d.Wal.LastIndex())
	d.Shell.Emit(Event{Kind: GroupStarted, Term: state.Term, Index: applied})
	d.publishMembers(core)
	d.Shell.Started(begins && fence == 0)
	d.Shell.Post(Mail{Kind: MailStart, Core: core})
	d.markBegun()
	if damage := d.Wal.Damage(); !asked && damage != nil && damage.Rejoined == 0 {
		// It was fenced meanwhile, by another group that did not see this one; see fenceEnd. Nothing has its vote yet.
		_ = n.loseEnd(d.ID, errors.New("the log lacks entries that the state of another group has"))
	}
	return nil
}

// markBegun lets the group admit commands, which follow its core in the inbox. The goroutine that begins the group and the event
// loop both call it, because either may be first: the group has begun when Start returns, and before its core does anything.
func (g *Group) markBegun() {
	g.New.Store(false)
	g.Begun.Store(true)
}

// newCore makes the core of the group on its log. begins says that this is the first life of the group.
func (d *Driver) newCore(state wal.State, fence uint64, begins bool) (*replica.Replica, error) {
	o, members := &d.Node.Options, d.Applier.Membership()
	return replica.New(replica.Config{
		Group:          d.ID,
		ID:             o.ID,
		ElectionTicks:  o.ElectionTicks,
		HeartbeatTicks: o.HeartbeatTicks,
		Storage:        &storage{Group: d.Wal, driver: d, hardState: state, confState: members.State},
		Applied:        d.Applier.Applied(),
		Version:        members.Version,
		Lease:          o.Lease,
		Begins:         begins,
		EntryBytes:     o.EntryBytes,
		InflightBytes:  uint64(o.InflightBytes),
		AppendsAhead:   appendsAhead,
		ReadSeed:       d.Node.Process.Random(),
		Scratch:        &d.loop.scratch,
		Fence:          fence,
		Logger:         raftLogger{d.Log},
	})
}

// appendsAhead is how many appends of new entries a leader hands out before the first is durable. What comes meanwhile
// waits for the log writer anyway, and becomes one entry instead of several.
const appendsAhead = 1

// bootstrapTerm is the term of the imaginary snapshot.
const bootstrapTerm = 1

// bootstrap gives a group that is new to the log, or lost from it as a whole, its beginning: each of the first members
// starts from the same imaginary snapshot at index 1 that holds the membership and an empty state machine. Any other
// node begins with nothing, until a leader sends it a snapshot.
func (g *Group) bootstrap() error {
	if g.Wal.LastIndex() > 0 || g.Wal.State() != (wal.State{}) || g.beginsEmpty() {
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
	return &pb.ConfState{Voters: slices.Sorted(slices.Values(g.First))}
}

// IsNew reports whether the log has nothing of the group, and knows of nothing that it has lost.
func (g *Group) IsNew() bool {
	return g.Wal.LastIndex() == 0 && g.Wal.State() == (wal.State{}) && g.Wal.Damage() == nil
}

// waitsToBeAdded reports whether this node has no part in the group yet: it begins empty, and nothing was lost.
func (g *Group) waitsToBeAdded() bool { return g.beginsEmpty() && g.Wal.Damage() == nil }

// beginsEmpty reports whether the group has nothing here before a leader sends it a snapshot: nothing is in the log, or
// left of it, and this node is not one of the first members. It does not know the first ones either, so it must not
// begin with them: to apply changes to an empty membership would make members of its own.
func (g *Group) beginsEmpty() bool {
	return g.Wal.LastIndex() == 0 && !slices.Contains(g.First, g.Node.ID)
}

// alone reports whether no other node can know anything of a group that has not begun. A node that learned at the newest
// snapshot may vote since. Without a snapshot it is known only how the group began.
func (g *Group) alone() bool {
	members, _ := g.knownMembers()
	known := slices.Equal(AllIDs(members), []uint64{g.Node.ID})
	return known && (len(g.Snapshots.Store.List()) > 0 || g.committed.Load() != nil || !g.Node.NamesOthers)
}

// knownMembers are the members that a group which has not begun knows of, and the index as of which they are; 0 = that is not
// known.
func (g *Group) knownMembers() (members *pb.ConfState, index uint64) {
	snapshots, mark := g.Snapshots.Store.List(), g.Wal.Mark()
	if m := g.committed.Load(); m != nil && m.Index >= mark.Index && (len(snapshots) == 0 || m.Index >= snapshots[0].Index) {
		return m.ConfState, m.Index
	}
	switch {
	case len(snapshots) > 0 && snapshots[0].Index >= mark.Index: // the newest
		return snapshots[0].ConfState, snapshots[0].Index
	case mark.ConfState != nil: // which does not move on with the mark
		return mark.ConfState, 0
	}
	return g.firstVoters(), 0
}

// IsOwnFence reports whether a group has lost nothing, and is fenced because it was begun by mistake or since an earlier
// start. There are others to ask then, although neither the options nor a snapshot may name them.
func IsOwnFence(d *wal.DamageError) bool { return d.File == "" && d.Group != 0 }

// errNoSnapshot is why a group does not begin whose log begins after a snapshot that is gone, or cannot be read.
var errNoSnapshot = errors.New("no usable snapshot reaches it")

// recoverState loads the newest snapshot that the group can go on from. Entries after it are applied again when raft
// hands them out.
func (g *Group) recoverState() error {
	mark, a := g.Wal.Mark(), g.Applier
	if taken, err := g.takeCommitted(mark); taken || err != nil {
		return err
	}
	var failures []error
	if a.commits.failure != nil {
		failures = append(failures, a.commits.failure)
	}
	for _, m := range g.usable(mark) {
		err := a.load(m.Index)
		if err == nil {
			g.Snapshots.newest.Store(&m)
			g.committed.Store(nil)
			if err := g.resetAfter(&m); err != nil {
				return err
			}
			return a.commitRestored()
		}
		if errors.Is(err, ErrClosed) {
			return err
		}
		g.Log.Error("snapshot of no use, trying an older one", "index", m.Index, "err", err)
		g.Shell.Emit(Event{Kind: DamageFound, Index: m.Index, Detail: err.Error()})
		failures = append(failures, err)
		if err := g.giveUpState(); err != nil {
			return err
		}
	}
	if err := g.giveUpState(); err != nil {
		return err
	}
	if a.soiled { // what it holds of the snapshot would be applied once more
		return fmt.Errorf("the state machine does not take its snapshot: %w", errors.Join(failures...))
	}
	if mark.Index > 1 {
		return fmt.Errorf("the log begins at index %d and %w: %w", mark.Index+1, errNoSnapshot,
			cmp.Or(errors.Join(failures...), errors.New("there is none")))
	}
	first := mark.ConfState
	switch {
	case g.beginsEmpty():
		first = &pb.ConfState{}
	case first == nil: // lost to damage, with everything after it
		first = g.firstVoters()
	}
	// The addresses of the first members is empty: each node has them in its own options, which may differ, and the
	// membership may not.
	a.stage.Begin(apply.Position{Index: mark.Index, Term: mark.Term, Members: first}, nil)
	a.publish()
	return a.commitRestored()
}

// usable returns the snapshots that the group can go on from, the best first. One that replaces the log came from a
// peer, and the node stopped before the log was told. Raft decides about it again, unless the log has lost its end or is
// of no use without it.
func (g *Group) usable(mark wal.Mark) []snap.Manifest {
	var fit, replace []snap.Manifest
	for _, m := range g.Snapshots.Store.List() {
		if g.replaces(&m) {
			replace = append(replace, m)
		} else if g.fits(&m, mark) {
			fit = append(fit, m)
		}
	}
	switch {
	case g.Wal.Damage() != nil:
		return append(replace, fit...)
	case mark.Index > 1:
		return append(fit, replace...)
	}
	return fit
}

// fits reports whether the log goes on where a snapshot ends.
func (g *Group) fits(m *snap.Manifest, mark wal.Mark) bool {
	if m.Index < mark.Index || m.Index > g.Wal.LastIndex() {
		return false
	}
	term, err := g.Wal.Term(m.Index)
	return err == nil && term == m.Term
}

// replaces reports whether a snapshot ends beyond the log, or where that has another entry. What it holds was committed,
// so the log may begin after it.
func (g *Group) replaces(m *snap.Manifest) bool {
	if m.Index > g.Wal.LastIndex() {
		return true
	}
	term, err := g.Wal.Term(m.Index)
	return err == nil && term != m.Term
}

// resetAfter lets the log begin after a snapshot that replaces it.
func (g *Group) resetAfter(m *snap.Manifest) error {
	if !g.replaces(m) {
		return nil
	}
	state := g.Wal.State()
	if m.Term > state.Term {
		state.Term, state.Vote = m.Term, 0
	}
	state.Commit = m.Index
	return g.Node.Process.Append(wal.Update{Group: g.ID, State: &state,
		Mark: &wal.Mark{Index: m.Index, Term: m.Term, ConfState: m.ConfState}})
}
