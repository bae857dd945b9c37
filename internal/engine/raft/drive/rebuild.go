package drive

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/connectraft/connect/internal/engine/contract"
	"github.com/connectraft/connect/internal/engine/raft/replica"
)

// A replica whose Maps on disk are corrupt still has an intact log. So Raft keeps running, and only the state is replaced:
//
//  1. The replica rejects calls, stops applying entries, and transfers leadership. It continues to vote and to append.
//  2. It requests a snapshot that includes everything it has applied, in the same way as at startup (repair.go).
//  3. It skips committed entries up to the index of that snapshot. Installing the snapshot earlier would put the state ahead of the
//     log, which a restart would mistake for a lost tail.
//  4. It renames the corrupt state, installs the snapshot, and resumes. The commit of the new state deletes the old one.
//
// After a crash, startup verifies the marked file (boltfile.MarkSuspect) or finds an unfinished one, and replaces it (diskstate.go).

// After every receiveAttempts failed transfers, for example to a full disk, requests pause for receivePauseTimeouts election timeouts.
// The peers then drop their snapshots, which hold back the compaction of their logs.
const (
	receiveAttempts      = 3
	receivePauseTimeouts = lostPinTimeouts + 2*dropTimeouts
)

// Rebuilder runs the rebuilds of a group, one at a time. Any goroutine may start one; only the apply stage ends it.
type Rebuilder struct {
	group *Group
	// current is nil unless the on-disk state is corrupt, and is being replaced while the group runs.
	current atomic.Pointer[rebuild]
}

// rebuild is the state of one such replacement.
type rebuild struct {
	cause error
	// wanted is the lowest acceptable snapshot index. It is 0 until the apply stage has paused; then only unblockElection raises it.
	wanted atomic.Uint64
	// isAccepted is set once a snapshot is being received, and stored is its index once it is durable.
	isAccepted atomic.Bool
	stored     atomic.Uint64
	// failures counts the failed transfers, and pausedUntil is the tick before which no request is sent.
	failures, pausedUntil atomic.Int64
	// deferred holds the tasks that need a state. Their senders limit their number. Only the apply stage uses it.
	deferred []Task
	// reached is the highest committed index that continueRebuild has seen. Only the apply stage uses it.
	reached uint64
	// ticks counts the ticks since the first request. Only the event loop uses it.
	ticks int
}

// Err returns an error that wraps contract.ErrCorrupt while the on-disk state is being rebuilt, and otherwise nil.
func (b *Rebuilder) Err() error {
	if r := b.current.Load(); r != nil {
		return fmt.Errorf("waiting for an intact member's snapshot to rebuild the state: %w", r.cause)
	}
	return nil
}

// ErrRebuilding is the error of calls during a rebuild. Clients and peers of all releases retry after ErrNoLeader.
var ErrRebuilding = fmt.Errorf("%w: this replica is rebuilding its corrupt on-disk state", ErrNoLeader)

// IsActive reports whether a rebuild is in progress.
func (b *Rebuilder) IsActive() bool { return b.current.Load() != nil }

// isCorruption reports whether err shows that the group's Maps on disk are corrupt. Other on-disk states are rebuilt only at startup,
// because they must not be closed while reads or snapshots are running.
func (b *Rebuilder) isCorruption(err error) bool {
	_, hasMaps := b.group.DiskState.(RetryingStore)
	return hasMaps && errors.Is(err, contract.ErrCorrupt)
}

// start reports whether a rebuild can repair err, and if so starts one unless it is in progress. Any goroutine may call it.
func (b *Rebuilder) start(err error) bool {
	g := b.group
	if !b.isCorruption(err) || !g.Started.Load() || g.Stopped() || len(b.otherMembers()) == 0 {
		return false
	}
	if b.current.CompareAndSwap(nil, &rebuild{cause: err}) {
		g.Logger.Error("on-disk state is corrupted, rebuilding it from a peer", "error", err)
		g.Observer.Emit(Notification{Kind: CorruptionFound, Index: g.Applier.Applied(), Detail: err.Error()})
		g.ApplyStage.Enqueue(Task{})
		g.Wake(g.Node.ID())
	}
	return true
}

func (b *Rebuilder) otherMembers() []uint64 {
	return slices.DeleteFunc(AllIDs(b.group.conf.Load()), func(id uint64) bool { return id == b.group.Node.ID() })
}

// tickRebuild transfers leadership, and requests a snapshot from each live member in turn.
func (d *Driver) tickRebuild() {
	r, n := d.Rebuilder.current.Load(), d.Node
	if r == nil {
		return
	}
	if d.IsLeader() {
		d.transferToAvailable(func(uint64) uint64 { return 1 }) // equal ranks, so that a member that declines is not chosen again
	}
	d.unblockElection(r)
	peers := slices.DeleteFunc(d.Rebuilder.otherMembers(), func(id uint64) bool { return !n.Peers.Alive(id) })
	if len(peers) == 0 || r.wanted.Load() == 0 || r.isAccepted.Load() || n.Peers.Ticks() < r.pausedUntil.Load() {
		return
	}
	if r.ticks == 0 { // a failing disk must not keep the peers busy with snapshots
		if n.Peers.Ticks() < d.backoffs.rebuild.until {
			return
		}
		d.backoffs.rebuild.Start(n.Peers.Ticks(), int64(n.ElectionTicks))
	}
	if r.ticks%retryTicks == 0 {
		request := binary.LittleEndian.AppendUint64(nil, r.wanted.Load())
		_ = n.Network.Send(peers[r.ticks/retryTicks%len(peers)], d.ID, KindSnapshotRequest, request) // it is repeated
	}
	r.ticks++
}

// unblockElection lets this replica campaign, because it may have the only complete log. Raft does not campaign until all committed
// membership changes are acknowledged as applied. So the replica skips the committed entries, and needs a snapshot that includes them.
func (d *Driver) unblockElection(r *rebuild) {
	// NextConfChange would mistake a committed entry that is not written yet for a membership change.
	wanted, commit := r.wanted.Load(), min(d.Commit.Load(), d.RaftLog().LastIndex())
	if wanted == 0 || wanted >= commit || !d.LeaderIsOverdue() {
		return
	}
	if d.RaftLog().NextConfChange(d.core.AppliedUpTo()+1, commit+1) <= commit {
		r.wanted.Store(commit)
		d.ApplyStage.Enqueue(Task{})
	}
}

// ReceiveReplacement calls save to store a peer's snapshot, if a rebuild is waiting for one with that index.
func (b *Rebuilder) ReceiveReplacement(index uint64, save func() error) error {
	r := b.current.Load()
	isWanted := r != nil && r.wanted.Load() != 0 && index >= r.wanted.Load()
	if !isWanted || !r.isAccepted.CompareAndSwap(false, true) {
		return errors.New("node: the group does not need this snapshot")
	}
	if err := save(); err != nil {
		if failures := r.failures.Add(1); failures%receiveAttempts == 0 {
			r.pausedUntil.Store(b.group.Node.Peers.Ticks() + int64(receivePauseTimeouts*b.group.Node.ElectionTicks))
		}
		r.isAccepted.Store(false)
		return err
	}
	r.stored.Store(index)
	b.group.ApplyStage.Enqueue(Task{})
	return nil
}

// continueRebuild handles a task in place of the state machine, and installs the replacement once the log has reached it.
func (a *Applier) continueRebuild(r *rebuild, t *Task) error {
	a.hold(r, t)
	index, wanted := r.stored.Load(), r.wanted.Load()
	if index != 0 && index < wanted { // wanted was raised during the transfer
		// The file is kept, because it may be the last intact copy of the state. A restart can use it.
		a.group.Logger.Warn("received snapshot is too old, requesting another; restart this node if no member has an intact state",
			"index", index, "wanted", wanted)
		r.stored.Store(0)
		r.isAccepted.Store(false)
	}
	for len(a.unapplied) > 0 {
		next := a.unapplied[0]
		if n := len(next.Entries); n > 0 {
			r.reached = next.Entries[n-1].GetIndex()
		}
		if r.reached > max(index, wanted) {
			break
		}
		a.group.Events.Post(Event{Kind: EventUrgentAck, Messages: next.Done})
		a.unapplied = slices.Delete(a.unapplied, 0, 1)
	}
	if index < wanted || index > max(a.Applied(), r.reached) {
		return nil
	}
	return a.replaceState(index)
}

// hold fails all waiting calls, and retains the rest of t until the rebuild ends.
func (a *Applier) hold(r *rebuild, t *Task) {
	r.wanted.CompareAndSwap(0, max(1, a.state.Index()))
	a.stateCommits.isPaused.Store(false)
	a.queueEntries(t)
	for _, entries := range a.unapplied {
		rejectEntries(entries.Apply, ErrRebuilding)
		entries.Batches = nil
		for i := range entries.Members {
			entries.Members[i].Change = nil
		}
	}
	for _, round := range append(t.Reads, a.pendingReads.take()...) {
		failReads(round.Reads, ErrRebuilding)
		if slices.Contains(round.Reads, replica.Read(probe{})) {
			r.deferred = append(r.deferred, Task{Reads: []replica.ReadRound{{Index: round.Index, Reads: []replica.Read{probe{}}}}})
		}
	}
	if t.snapshotWaiter != nil {
		t.snapshotWaiter(0, ErrRebuilding)
	}
	if t.snapshotDone != nil {
		a.finishSnapshot(t.snapshotDone)
	}
	if t.reclaim != nil {
		a.releaseCatchUpLog()
		a.reclaimSpace(*t.reclaim)
	}
	if t.Inspect != nil || t.commit || t.sweep || t.snapshotForPeer {
		r.deferred = append(r.deferred, Task{Inspect: t.Inspect, commit: t.commit, sweep: t.sweep, snapshotForPeer: t.snapshotForPeer})
	}
	*t = Task{}
}

// replaceState installs a peer's snapshot, which ends any rebuild. A failure stops the group, so that another attempt cannot overwrite
// the renamed state.
func (a *Applier) replaceState(index uint64) error {
	g, r := a.group, a.group.Rebuilder.current.Load()
	var err error
	if r != nil {
		if err := g.Snapshots.Store.RemoveBefore(index); err != nil { // the new state may need their space
			g.Logger.Warn("failed to remove outdated snapshots", "error", err)
		}
		err = g.DiskState.Replace()
	}
	if err == nil {
		err = a.installSnapshot(index)
	}
	if err != nil {
		g.failPermanently(err)
		return err
	}
	if r != nil {
		g.Rebuilder.current.Store(nil)
		g.Logger.Info("on-disk state rebuilt", "index", index)
		g.Observer.Emit(Notification{Kind: CorruptionRepaired, Index: index})
		for _, t := range append(r.deferred, Task{}) { // any task resumes the retained entries
			g.ApplyStage.Enqueue(t)
		}
	}
	return a.stopIfMisconfigured()
}
