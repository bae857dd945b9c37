package drive

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/identity/replicaid"
	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/engine/raft/replica"
	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/snap"
	"github.com/connectraft/connect/wal"
)

// Startup chooses the state and the initial voters that a group starts from, and loads that state.
//
// Invariant: only Driver.Start and the group's DeferredStart write the fields, before the core runs. Any goroutine may read them.
type Startup struct {
	group *Group
	// diskStateAtStart describes the on-disk state that was found at startup. It is nil if none was found.
	diskStateAtStart atomic.Pointer[snap.Manifest]
	// proposedVoters are the initial voters that a DeferredStart has proposed or adopted, or nil; see confirmvoters.go.
	proposedVoters atomic.Pointer[pb.ConfState]
	// missedBootstrap is set if the group was bootstrapped without this node, although InitialMembers lists it.
	missedBootstrap atomic.Bool
	// commitAtStart is the commit index that the group recovered from its log.
	commitAtStart atomic.Uint64
}

// Start starts the group from this node's log and snapshots, which is the normal case after a restart or a crash.
//
// It returns mustWait if the local data is not sufficient. The caller then creates a DeferredStart and calls its Step method until
// the group has started. Start fails if data is lost and no peer can have a copy.
func (d *Driver) Start() (mustWait bool, err error) {
	n := d.Node
	// Start runs again after a WAL reset, so drop everything that refers to the previous log.
	d.startedWith = n.ownLog.Load()
	d.raftLog.Store(n.WAL().Group(d.ID))
	d.Removal.clearEvidence()
	d.Startup.proposedVoters.Store(nil)
	if n.HasTombstone(d.ID) {
		d.Startup.missedBootstrap.Store(true) // an initial voter that failed to start is evicted with an empty log
	}

	isDiskStateAhead, err := d.Startup.openDiskState()
	if err != nil {
		return false, err
	}
	hasLostTail, err := d.Startup.checkLog(isDiskStateAhead)
	if isDiskStateAhead && d.HasUserStore && len(OtherVoters(d.Startup.knownMembers(), n.ID())) == 0 {
		if err := d.Startup.snapshotForRecovery(); err != nil { // not fatal, because a learner may still repair the log
			d.Logger.Error("cannot save the snapshot of the store that a repair of the log needs", "error", err)
		}
	}
	if err != nil {
		return false, err
	}
	if hasLostTail || !n.mayStartGroups() {
		return true, nil // wait for Rejoin to bootstrap the cluster or to reset the WAL
	}

	// The next checks concern only an empty or corrupt log; a normal restart continues at startCore.
	//
	// A group with an empty log normally confirms its initial voters with its peers (confirmvoters.go). That is unnecessary if this
	// replica cannot be an initial voter, or if the voters were agreed at bootstrap. The agreement counts only until the first
	// election, because the membership can change after that. The initial voters of a shard are in the catalog.
	votersAlreadyAgreed := d.Startup.usesBootstrapVoters() && !IsPastBootstrapTerm(n.WAL())
	cannotBeInitialVoter := d.Startup.awaitsLeaderSnapshot() && !d.Startup.mayBecomeInitialVoter()
	if cannotBeInitialVoter || votersAlreadyAgreed || n.IsShard(d.ID) {
		d.NeedsVoterConfirmation.Store(false)
	}
	hasPeers := !d.Startup.isOnlyReplica()
	needsConfirmation := d.NeedsVoterConfirmation.Load() && (hasPeers || n.hasOtherVoters())
	needsRepair := d.RaftLog().Corruption() != nil
	if needsConfirmation || needsRepair {
		return true, nil
	}

	err = d.startCore()
	needsSnapshot := hasPeers && errors.Is(err, errNoSnapshot)
	if errors.Is(err, errRetired) || needsSnapshot {
		return true, nil
	}
	return false, err
}

// errRetired means that the group cannot start until the WAL has been reset.
var errRetired = errors.New("the replica is retired")

// StartChecker is a state machine that can reject its intact state. CheckStart is called when that
// state is loaded, and before any entry is applied. An error fails the start, and changes no data.
type StartChecker interface{ CheckStart() error }

// startCore restores the state machine, creates the Raft core, and passes it to the event loop. Raft then delivers the committed
// entries after the restored index, and Applier.Do applies them as in normal operation.
func (d *Driver) startCore() error {
	if !d.Node.claimLog() {
		return errRetired
	}
	if covered := private.Of(d.RaftLog()).CoveredCorruption(); covered != nil { // harmless, but the disk may be failing
		d.Observer.Emit(Notification{Kind: CorruptionFound, Index: covered.FirstIndex, Detail: "harmless, covered by a snapshot: " + covered.Error()})
	}
	isNewGroup := d.HasEmptyLog() && !d.Startup.awaitsLeaderSnapshot()
	if err := d.Startup.bootstrapIfNew(); err != nil {
		return err
	}
	if err := d.Startup.recoverState(); err != nil {
		return err
	}
	if d.StartChecker != nil {
		if err := d.StartChecker.CheckStart(); err != nil {
			return err
		}
	}
	if err := d.Node.clearTombstone(d.ID); err != nil {
		return err
	}
	state, applied := d.RaftLog().State(), d.Applier.Applied()
	// The commit index is persisted lazily, so it may lag the applied index. Raft requires it to lie between that and the end of the log.
	state.Commit = min(max(state.Commit, applied), d.RaftLog().LastIndex())
	core, err := d.newCore(state, isNewGroup)
	if err != nil {
		return err
	}
	d.Term.Store(state.Term)
	d.Commit.Store(state.Commit)
	d.Startup.commitAtStart.Store(state.Commit)
	d.raftAppliedIndex.Store(applied)
	if !isNewGroup && !d.HasEmptyLog() {
		d.Startup.logReplay(applied, state.Commit)
	}
	d.Logger.Info("group started", "term", state.Term, "commit", state.Commit, "applied", applied,
		"last", d.RaftLog().LastIndex())
	d.Observer.Emit(Notification{Kind: GroupStarted, Term: state.Term, Index: applied})
	d.publishMembers(core)
	d.Observer.OnStart() // the node starts the apply stage here
	d.Events.Post(Event{Kind: EventStart, Core: core})
	d.markRunning()
	return nil
}

// logReplay logs the state that recoverState has loaded, and how many entries follow it. Those after the persisted commit index
// are applied only once a leader confirms them.
func (s *Startup) logReplay(applied, commit uint64) {
	source, index := "snapshot_index", uint64(0)
	if s.diskStateAtStart.Load() != nil {
		source, index = "disk_state_index", applied
	} else if snapshot := s.group.Snapshots.newest.Load(); snapshot != nil {
		index = snapshot.Index
	}
	s.group.Logger.Info("replaying the WAL", source, index, "entries", max(commit, applied)-applied,
		"unconfirmed_entries", s.group.RaftLog().LastIndex()-commit)
}

// IsRecoveringState reports whether the group has yet to load its state or to replay the committed part of its log. Until then the
// applied membership is empty or outdated, and does not show whether this replica is a member.
func (s *Startup) IsRecoveringState() bool {
	if !s.group.Started.Load() {
		return s.group.RaftLog().LastIndex() > 0
	}
	return s.group.Applier.Applied() < s.commitAtStart.Load()
}

// recoverState restores the state machine from the first source that works: its on-disk state, the newest usable snapshot, an
// older snapshot, or the initial state if the log was never compacted.
func (s *Startup) recoverState() error {
	mark, a := s.group.RaftLog().Mark(), s.group.Applier // the mark is the position up to which the log is compacted
	if resumed, err := s.resumeFromDiskState(mark); resumed || err != nil {
		return err
	}
	var failures []error
	if a.stateCommits.failure != nil {
		failures = append(failures, a.stateCommits.failure)
	}
	for _, m := range s.usableSnapshots(mark) {
		err := a.loadSnapshot(m.Index)
		if err == nil {
			s.group.Snapshots.newest.Store(&m)
			s.diskStateAtStart.Store(nil)
			if err := s.resetLogAfter(&m); err != nil {
				return err
			}
			return a.persistRestoredDiskState()
		}
		if s.group.Node.Closing.Load() {
			return ErrClosed // closing aborts the read, and the state machine need not wrap that error
		}
		if errors.Is(err, ErrClosed) || errors.Is(err, apply.ErrOtherVersion) { // the snapshot is intact
			return err
		}
		s.group.Logger.Error("cannot restore snapshot, trying an older one", "index", m.Index, "error", err)
		kind := CorruptionFound
		if errors.As(err, new(Rejection)) {
			kind = SnapshotFailed
		}
		s.group.Observer.Emit(Notification{Kind: kind, Index: m.Index, Detail: err.Error()})
		failures = append(failures, err)
		if err := s.discardDiskState(); err != nil {
			return err
		}
	}
	if err := s.discardDiskState(); err != nil {
		return err
	}
	if a.partlyRestored { // replaying the log would apply the restored part twice
		return fmt.Errorf("the state machine cannot restore its snapshot: %w", errors.Join(failures...))
	}
	if s.requiresSnapshot(mark) {
		return fmt.Errorf("the log begins at index %d and %w: %w", mark.Index+1, errNoSnapshot,
			cmp.Or(errors.Join(failures...), errors.New("no snapshot found")))
	}
	first := mark.ConfState
	if s.awaitsLeaderSnapshot() {
		first = &pb.ConfState{}
	}
	// Addresses are omitted: they come from each node's options, and the membership must be identical on all replicas.
	a.state.Init(apply.Position{Index: mark.Index, Term: mark.Term, Members: first}, nil)
	a.publish()
	return a.persistRestoredDiskState()
}

// requiresSnapshot reports whether the group must not start from the initial state, because its log was compacted or the replica
// was evicted.
func (s *Startup) requiresSnapshot(mark wal.Mark) bool {
	return mark.Index > 1 || s.group.Node.HasTombstone(s.group.ID)
}

// markRunning lets the group admit commands, which are queued behind EventStart. The event loop may handle EventStart before or
// after Start returns, so both call markRunning.
func (d *Driver) markRunning() {
	d.NeedsVoterConfirmation.Store(false)
	d.startedAt.Store(d.Node.Peers.Ticks())
	d.Started.Store(true)
}

// newCore creates the Raft core on the group's log.
func (d *Driver) newCore(state wal.State, isNewGroup bool) (*replica.Replica, error) {
	o, members := &d.Node.Options, d.Applier.Membership()
	return replica.New(replica.Config{
		Group:           d.ID,
		ID:              d.Node.ID(),
		ElectionTicks:   o.ElectionTicks,
		HeartbeatTicks:  o.HeartbeatTicks,
		Storage:         &storage{Group: d.RaftLog(), driver: d, hardState: state, confState: members.ConfState},
		Applied:         d.Applier.Applied(),
		Version:         members.Version,
		Lease:           o.Lease,
		Bootstrapped:    isNewGroup,
		LeaderRanks:     o.LeaderRanks,
		MayReuseGroupID: d.CreatedAtRuntime && !d.Node.IsShard(d.ID), // shards are created with their cluster
		VotesWhileEmpty: d.Startup.votesWhileEmpty(),
		EntryBytes:      o.EntryBytes,
		InflightBytes:   uint64(o.InflightBytes),
		AppendsAhead:    appendsAhead,
		ReadSeed:        d.Node.Process.Random(),
		ReserveMemory:   d.Node.checkProposal,
		IsStopping:      d.Node.Peers.isStopping,
		Scratch:         &d.loop.scratch,
		Logger:          raftLogger{d.Logger},
	})
}

// appendsAhead limits a leader's appends of new entries that are not yet durable. Commands that arrive in the meantime would
// wait for the log writer anyway, so they are batched into one entry.
const appendsAhead = 1

// bootstrapTerm is the term of the implicit snapshot at index 1.
const bootstrapTerm = 1

// bootstrapIfNew writes the initial state of a new group, and does nothing on a restart. All initial members start from the same
// implicit snapshot at index 1, which holds the membership and an empty state machine. Any other node stays empty until a leader
// sends it a snapshot.
func (s *Startup) bootstrapIfNew() error {
	if s.group.RaftLog().LastIndex() > 0 || s.group.RaftLog().State() != (wal.State{}) || s.awaitsLeaderSnapshot() {
		return nil
	}
	return s.group.Node.Process.Append(wal.Update{
		Group: s.group.ID,
		State: &wal.State{Term: bootstrapTerm, Commit: 1},
		Mark:  &wal.Mark{Index: 1, Term: bootstrapTerm, ConfState: s.initialVoters()},
	})
}

// initialVoters returns the group's initial configuration.
func (s *Startup) initialVoters() *pb.ConfState {
	if proposal := s.proposedVoters.Load(); proposal != nil {
		return &pb.ConfState{Voters: slices.Clone(proposal.GetVoters())}
	}
	return &pb.ConfState{Voters: s.configuredVoters()}
}

// configuredVoters returns a copy of the initial voters according to the bootstrap, the options or the catalog.
func (s *Startup) configuredVoters() []uint64 {
	if s.usesBootstrapVoters() {
		return slices.Clone(s.group.Node.ownLog.Load().initialVoters)
	}
	return slices.Sorted(slices.Values(s.group.InitialMembers))
}

// usesBootstrapVoters reports whether the initial voters of the group are those that were agreed in the bootstrap.
func (s *Startup) usesBootstrapVoters() bool {
	return !s.group.CreatedAtRuntime && s.group.Node.ownLog.Load().initialVoters != nil
}

// HasEmptyLog reports whether the group's log is empty and not corrupted.
func (g *Group) HasEmptyLog() bool {
	return g.RaftLog().LastIndex() == 0 && g.RaftLog().State() == (wal.State{}) && g.RaftLog().Corruption() == nil
}

// awaitsLeaderSnapshot reports whether the group must wait for a snapshot from a leader: its log is empty and this replica is not an
// initial voter, as after a rejoin. Such a replica must not bootstrap, because its configured initial voters may be out of date,
// and applying configuration changes to the wrong initial voters would produce the wrong membership.
func (s *Startup) awaitsLeaderSnapshot() bool {
	isInitialVoter := slices.Contains(s.initialVoters().GetVoters(), s.group.Node.ID()) && !s.missedBootstrap.Load() &&
		s.group.RaftLog().State() == (wal.State{})
	return s.group.RaftLog().LastIndex() == 0 && !isInitialVoter
}

// predatesLogReset reports whether a snapshot or on-disk state was kept from before a WAL reset: the new log is empty, and m's
// membership lacks the new replica ID. The group can start from such data, because it contains only committed entries.
func (s *Startup) predatesLogReset(m *snap.Manifest) bool {
	self := s.group.Node.ID()
	return replicaid.JoinedAfterBootstrap(self) && s.group.RaftLog().LastIndex() == 0 && !IsMember(m.ConfState, self)
}

// isOnlyReplica reports whether no other node can have a copy of the group's data. A learner in the newest snapshot counts as a
// copy. Without a snapshot, members may have been added since the bootstrap, so any configured peer counts too.
func (s *Startup) isOnlyReplica() bool {
	known := slices.Equal(AllIDs(s.knownMembers()), []uint64{s.group.Node.ID()})
	return known && (len(s.group.Snapshots.Store.List()) > 0 || s.diskStateAtStart.Load() != nil || !s.group.Node.HasConfiguredPeers)
}

// knownMembers returns the newest membership on disk, for a group that has not started.
func (s *Startup) knownMembers() *pb.ConfState {
	snapshots, mark := s.group.Snapshots.Store.List(), s.group.RaftLog().Mark()
	if m := s.diskStateAtStart.Load(); m != nil && m.Index >= mark.Index && (len(snapshots) == 0 || m.Index >= snapshots[0].Index) {
		return m.ConfState
	}
	switch {
	case len(snapshots) > 0 && snapshots[0].Index >= mark.Index: // the newest
		return snapshots[0].ConfState
	case mark.ConfState != nil: // may be older than the index of the mark
		return mark.ConfState
	}
	return s.initialVoters()
}

// IsFencedByRetire reports whether d is a fence that Retire wrote in an earlier run. Such an error has no File, unlike newly
// detected corruption. A node that fenced its log has peers, even if neither the options nor a snapshot lists them.
func IsFencedByRetire(d *wal.CorruptionError) bool { return d.File == "" && d.Group != 0 }

// errNoSnapshot means that the log has been compacted, and no readable snapshot covers the compacted entries.
var errNoSnapshot = errors.New("no usable snapshot covers the entries before it")

// usableSnapshots returns the snapshots that the group can start from, in order of preference. A snapshot that is ahead of the
// log, or conflicts with the log, came from a leader just before the node stopped and was never installed. It is tried last, and
// only if the group requires a snapshot.
func (s *Startup) usableSnapshots(mark wal.Mark) []snap.Manifest {
	var preferred, lastResort []snap.Manifest
	for _, m := range s.group.Snapshots.Store.List() {
		if s.replacesLog(&m) && !s.predatesLogReset(&m) {
			lastResort = append(lastResort, m)
		} else if s.continuesFrom(&m, mark) || s.predatesLogReset(&m) {
			preferred = append(preferred, m)
		}
	}
	if s.requiresSnapshot(mark) {
		return append(preferred, lastResort...)
	}
	return preferred
}

// continuesFrom reports whether the log matches the index and term of a snapshot.
func (s *Startup) continuesFrom(m *snap.Manifest, mark wal.Mark) bool {
	if m.Index < mark.Index || m.Index > s.group.RaftLog().LastIndex() {
		return false
	}
	term, err := s.group.RaftLog().Term(m.Index)
	return err == nil && term == m.Term
}

// replacesLog reports whether a snapshot is ahead of the log or conflicts with it. A snapshot contains only committed entries,
// so it takes precedence.
func (s *Startup) replacesLog(m *snap.Manifest) bool {
	if m.Index > s.group.RaftLog().LastIndex() {
		return true
	}
	term, err := s.group.RaftLog().Term(m.Index)
	return err == nil && term != m.Term
}

// resetLogAfter discards the log and restarts it after a snapshot, if the snapshot replaces the log.
func (s *Startup) resetLogAfter(m *snap.Manifest) error {
	if !s.replacesLog(m) {
		return nil
	}
	state := s.group.RaftLog().State()
	if m.Term > state.Term {
		state.Term, state.Vote = m.Term, 0
	}
	state.Commit = m.Index
	return s.group.Node.Process.Append(wal.Update{Group: s.group.ID, State: &state,
		Mark: &wal.Mark{Index: m.Index, Term: m.Term, ConfState: m.ConfState}})
}

// checkLog retires the replica if its on-disk state shows that the log has lost its tail. (SetLog handles a lost tail that the
// WAL itself detects.) It returns an error if no peer can have the lost data. A corrupted range that is followed by intact
// entries is left for DeferredStart to repair.
func (s *Startup) checkLog(isDiskStateAhead bool) (hasLostTail bool, err error) {
	n, corruption := s.group.Node, s.group.RaftLog().Corruption()
	if corruption == nil && !isDiskStateAhead {
		return false, nil
	}
	if corruption != nil && n.Retirement() != nil { // otherwise the repair reports it
		s.group.Observer.Emit(Notification{Kind: CorruptionFound, Index: corruption.FirstIndex, Detail: corruption.Error()})
	}
	// The log is known to have reached index corruption.Floor, even if the entries before it are unreadable. The tail is proven lost
	// only if the on-disk state machine has applied a later index.
	hasLostTail = isDiskStateAhead && (corruption == nil || s.diskStateAtStart.Load().Index > corruption.Floor)
	isOnlyReplica := s.isOnlyReplica()
	if !hasLostTail {
		if isOnlyReplica && !IsFencedByRetire(corruption) {
			return false, OnlyVoterError(corruption)
		}
		return false, nil
	}

	applied := s.diskStateAtStart.Load().Index
	err = fmt.Errorf("the log has lost its tail: its last index is %d, but the on-disk state has applied index %d",
		s.group.RaftLog().LastIndex(), applied)
	s.group.Observer.Emit(Notification{Kind: CorruptionFound, Index: applied, Detail: err.Error()})
	if !isOnlyReplica || n.HasConfiguredPeers { // other groups share the WAL, and may have lost entries too
		err = n.Retire(s.group.ID, err)
	}
	if isOnlyReplica {
		return true, OnlyVoterError(err)
	}
	return true, nil
}
