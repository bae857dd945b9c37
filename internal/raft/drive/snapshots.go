package drive

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"sync/atomic"
	"time"

	"github.com/connectraft/connect/internal/stop"
	"github.com/connectraft/connect/snap"
	"github.com/connectraft/connect/wal"
)

// How a node takes a snapshot:
//
//  1. After each task the apply stage calls maybeSnapshot, which decides whether a snapshot is due.
//  2. The state (apply/snapshot.go) is written into a new file of the SnapshotStore (node/snapshots.go, snap/writer.go). The file is
//     made durable beside the apply stage.
//  3. The result comes back to the apply stage as a task. finishSnapshot makes the file the newest snapshot.
//  4. compact (pins.go) removes older snapshots and truncates the log.
//
// snapshotsend.go describes how a snapshot reaches a follower.

// snapshotsRetained is how many snapshots of a group stay on disk. The log is truncated only up to the oldest of them, so a node
// can recover from a damaged newest snapshot by applying more entries. A node that is short of space keeps one.
const snapshotsRetained = 2

// SnapshotStore keeps the snapshots of a group.
type SnapshotStore interface {
	List() []snap.Manifest // the newest first
	Load(index uint64) (SnapshotReader, error)
	Create(snap.Meta) (SnapshotWriter, error)
	RemoveBefore(index uint64, except ...uint64) error
}

// SnapshotReader reads the state in a snapshot. Read checks each chunk; Close only releases the file.
type SnapshotReader interface {
	io.ReadCloser
	Meta() snap.Meta
}

// SnapshotWriter writes a snapshot. The snapshot is complete and durable once Commit has returned.
type SnapshotWriter interface {
	io.Writer
	Commit() (snap.Manifest, error)
	Abort() error
	// IsDryRun reports whether the writer only counts bytes, because the snapshot might not fit on the disk. Commit then stores
	// nothing, and succeeds if the snapshot would fit. The caller takes the snapshot again with a new writer.
	IsDryRun() bool
}

// Snapshots is what the stages of a group share about its snapshots.
type Snapshots struct {
	Store SnapshotStore
	// newest is the manifest of the snapshot that is sent to peers; nil when there is none. The apply stage writes it.
	newest atomic.Pointer[snap.Manifest]
	// stale says that peers cannot use newest, so another snapshot has to be taken for them.
	stale atomic.Bool
	// requested says that a request for a snapshot waits in the queue of the apply stage. It keeps that queue short: raft asks with
	// every heartbeat, and a state machine may spend hours on one task.
	requested atomic.Bool
	// pausedUntil is the tick before which raft's requests cause no new snapshot: see failSnapshot.
	pausedUntil atomic.Int64
	// logUnreadable says that an entry of the log cannot be read. The log is then truncated up to the next snapshot.
	logUnreadable atomic.Bool
	lastUsed      atomic.Int64  // the tick at which newest was taken, or last requested for a peer
	restoring     atomic.Int64  // how many snapshots raft has accepted and the state machine has not restored yet
	corruptIndex  atomic.Uint64 // the index of the last snapshot that could not be read
	oldest        atomic.Uint64 // the log may be truncated up to here, unless it is pinned; 0 = there are too few snapshots
	// pinned is what the pins keep: see pins.go. The event loop writes it.
	pinned  atomic.Pointer[[]retention]
	readers logReaders
}

// Newest returns the newest snapshot, nil when there is none.
func (s *Snapshots) Newest() *snap.Manifest { return s.newest.Load() }

// Restoring reports whether raft has accepted a snapshot from a leader that the state machine has not restored yet.
func (s *Snapshots) Restoring() bool { return s.restoring.Load() != 0 }

// index returns the index of the newest snapshot, 0 when there is none.
func (s *Snapshots) index() uint64 {
	if m := s.newest.Load(); m != nil {
		return m.Index
	}
	return 0
}

// maybeSnapshot takes a snapshot when enough was applied since the last one, or when a peer or a caller needs one. A state
// machine that can be frozen writes its state beside the apply stage. Any other state machine writes it in the apply stage,
// because the state must not change meanwhile, and only the sync of the file runs beside it. The members of a group do that
// one after the other: see blockingsnapshot.go.
func (a *Applier) maybeSnapshot(asked bool) {
	g, o := a.group, &a.group.Node.Options
	if asked {
		g.Snapshots.requested.Store(false) // first: a later request may need a newer snapshot
		a.neededForPeers = true
	}
	onDisk := g.State != nil
	if a.Applied() == 0 || a.snapshotting || onDisk && (!asked || a.Committed() != a.Applied()) {
		return // the next task checks again; a state on disk has to be committed first
	}
	// The snapshot that raft waits for may have been taken meanwhile.
	a.neededForPeers = a.neededForPeers && g.Snapshots.forPeers(a.Membership().State) == nil
	due := !onDisk && (a.dryRunPassed || a.entriesSince >= o.SnapshotEntries || a.bytesSince >= o.SnapshotBytes)
	called := a.neededForPeers || len(a.snapshotWaiters) > 0
	if !due && !called {
		g.blocking.cancel()
		return
	}
	begun := g.Node.Clock.Now().Mono
	write := a.stage.Freeze()
	if write != nil {
		g.blocking.cancel() // a machine that could not be frozen before may have a permit
	} else if !a.tryStartBlocking(called) {
		return
	}
	a.neededForPeers, a.dryRunPassed = false, false // if this snapshot fails, raft asks again
	if !onDisk {
		a.entriesSince, a.bytesSince = 0, 0 // also after an error: the next attempt waits for as much again
	}
	w, err := a.writeSnapshot(write == nil)
	stood := time.Duration(g.Node.Clock.Now().Mono - begun)
	g.blocking.total.Add(int64(stood))
	if write == nil {
		a.finishBlocking(stood)
	}
	if err != nil {
		if g.State != nil && write != nil {
			err = errors.Join(err, write(abortedWriter{})) // the frozen state holds a transaction open until write is called
		}
		a.failSnapshot(err)
		return
	}
	a.snapshotting, a.commits.snapshot = true, a.Applied()
	g.ApplyStage.RunInBackground(func() {
		if write != nil {
			if err := g.writeFrozen(write, w); err != nil {
				g.ApplyStage.Enqueue(Task{snapshotDone: &snapshotResult{err: errors.Join(err, w.Abort())}})
				return
			}
		}
		m, err := w.Commit()
		g.ApplyStage.Enqueue(Task{snapshotDone: &snapshotResult{m, time.Duration(g.Node.Clock.Now().Mono - begun), stood, w.IsDryRun(), err}})
	})
}

// writeSnapshot creates the file for a snapshot of the present state. If stands is true the state is not frozen, and the state
// machine writes it now.
func (a *Applier) writeSnapshot(stands bool) (SnapshotWriter, error) {
	at := a.stage.Position()
	w, err := a.group.Snapshots.Store.Create(snap.Meta{Group: a.group.ID, Index: at.Index, Term: at.Term,
		ConfState: at.Members, Time: at.Clock})
	if err != nil || !stands {
		return w, err
	}
	if a.group.State != nil { // a panic stops the group: a state on disk must not be committed after one
		err = a.stage.Snapshot(w)
	} else {
		err = a.group.writeState(a.stage.Snapshot, w)
	}
	if err != nil {
		return nil, errors.Join(err, w.Abort())
	}
	return w, nil
}

// snapshotResult is the result of taking a snapshot: a durable file, or an error.
type snapshotResult struct {
	manifest snap.Manifest
	took     time.Duration // in all
	paused   time.Duration // the part of took during which nothing was applied
	isDryRun bool
	err      error
}

// finishSnapshot handles the result of taking a snapshot, in the apply stage.
func (a *Applier) finishSnapshot(c *snapshotResult) {
	a.snapshotting = false
	err := c.err
	a.dryRunPassed = c.isDryRun && err == nil
	if a.dryRunPassed {
		return // a peer that waits for the snapshot asks again
	}
	if err == nil {
		err = a.publishSnapshot(c.manifest.Index)
	}
	if err != nil {
		a.failSnapshot(err)
		return
	}
	a.snapshotFailures = 0
	m := &c.manifest
	a.group.Log.Info("snapshot taken", "index", m.Index, "bytes", m.Size, "took", c.took,
		"stood_still", c.paused)
	a.group.blocking.took.Store(int64(c.took))
	a.group.Observer.Emit(Notification{Kind: SnapshotTaken, Index: m.Index, Term: m.Term, Bytes: m.Size, Took: c.took,
		Paused: c.paused})
}

// publishSnapshot makes the snapshot at index the newest one, removes older ones, and has the log truncated up to the oldest
// that is kept. Snapshots beyond index are left alone: they came from a leader, and raft has not accepted them yet.
func (a *Applier) publishSnapshot(index uint64) error {
	g, s := a.group, &a.group.Snapshots
	if index < s.index() {
		return nil // a newer snapshot was adopted meanwhile
	}
	keep := snapshotsRetained
	if g.Node.Disk.Shortage() >= Tight {
		keep = 1
	}
	var kept []snap.Manifest
	for _, m := range s.Store.List() {
		if m.Index <= index && len(kept) < keep {
			kept = append(kept, m)
		}
	}
	if len(kept) == 0 || kept[0].Index != index {
		return fmt.Errorf("node: snapshot %d of group %d is gone", index, g.ID)
	}
	s.lastUsed.Store(g.Node.Peers.Ticks())
	s.newest.Store(&kept[0])
	s.stale.Store(false)
	if s.logUnreadable.Swap(false) {
		g.compactLog(index)
		return nil
	}
	if len(kept) < keep || g.State != nil { // with a state on disk, its commits truncate the log
		return nil
	}
	s.oldest.Store(kept[len(kept)-1].Index)
	g.compact()
	return nil
}

// compact removes the old snapshots and truncates the log, except for what this node, a pin or a log reader still
// needs.
func (g *Group) compact() {
	s := &g.Snapshots
	oldest := s.oldest.Load()
	if oldest == 0 {
		return // too few snapshots
	}
	upTo, files := oldest, []uint64(nil)
	for _, h := range g.retentions(oldest) {
		upTo = min(upTo, h.index)
		if h.snapshot != 0 {
			files = append(files, h.snapshot)
		}
	}
	if newest := s.index(); g.State != nil && newest < upTo {
		s.stale.Store(true) // the log no longer continues the newest snapshot
	} else {
		files = append(files, newest) // with a state on disk, it may be older than oldest
	}
	g.ApplyStage.RunInBackground(func() {
		if err := s.Store.RemoveBefore(oldest, files...); err != nil {
			g.Log.Warn("old snapshots not removed", "before", oldest, "error", err)
		}
	})
	g.compactLog(upTo)
}

// compactLog has the log writer drop the entries up to index. It tries again later if the disk is full, or if raft does not know
// yet that these entries are applied, which happens with a state on disk.
func (g *Group) compactLog(index uint64) {
	n := g.Node
	n.Process.Maintain(func() {
		if g.GroupRemoved.Load() {
			return
		}
		upTo := index
		if g.Started.Load() && g.Failure() == nil {
			upTo = min(index, g.compactable.Load())
		}
		err := n.Wal().Compact(g.ID, upTo)
		if errors.Is(err, wal.ErrDiskFull) || err == nil && upTo < index {
			n.Process.MaintainNextTick(func() { g.compactLog(index) })
			return
		}
		if err != nil {
			n.Process.Fail(fmt.Errorf("node: truncate the log of group %d up to %d: %w", g.ID, upTo, err))
		}
	})
}

// abortedWriter fails every write.
type abortedWriter struct{}

func (abortedWriter) Write([]byte) (int, error) { return 0, errors.New("the snapshot was given up") }

// writeState has a state machine write its state. A panic there fails only this snapshot.
func (g *Group) writeState(write func(io.Writer) error, w io.Writer) (err error) {
	defer func() {
		if v := recover(); v != nil {
			g.logPanic("the snapshot of a state machine", v)
			err = stop.OfPanic(v, "", 0)
		}
	}()
	return write(w)
}

// writeFrozen writes a frozen state, beside the apply stage.
func (g *Group) writeFrozen(write func(io.Writer) error, w io.Writer) error {
	if s, ok := w.(interface{ SyncIncrementally() }); ok {
		s.SyncIncrementally()
	}
	return g.writeState(write, cancelableWriter{g, w})
}

// cancelableWriter is a writer that fails once the node closes or the group is removed, so that neither waits for a large state.
type cancelableWriter struct {
	group *Group
	io.Writer
}

func (u cancelableWriter) Write(b []byte) (int, error) {
	if u.group.Node.Closing.Load() || u.group.GroupRemoved.Load() {
		return 0, ErrClosed
	}
	return u.Writer.Write(b)
}

// snapshotWaiter is a pending call of RequestSnapshot.
type snapshotWaiter struct {
	index uint64 // that the snapshot must reach
	done  func(index uint64, err error)
}

// RequestSnapshot has the group take a snapshot now, unless the newest one is usable and contains all applied entries. end is
// called once, with the index of the snapshot when that is on disk. A snapshot that a leader sends meanwhile also counts.
func (g *Group) RequestSnapshot(end func(index uint64, err error)) {
	if !g.ApplyStage.Enqueue(Task{waiter: end}) {
		end(0, g.StopError())
	}
}

// notifyWaiters answers the waiters that the newest snapshot satisfies. If err is not nil, the other waiters fail with it.
func (a *Applier) notifyWaiters(err error) {
	newest, stale := a.group.Snapshots.index(), a.group.Snapshots.stale.Load()
	a.snapshotWaiters = slices.DeleteFunc(a.snapshotWaiters, func(w snapshotWaiter) bool {
		switch {
		case w.index <= newest && !stale: // a stale snapshot may be damaged
			w.done(newest, nil)
		case err != nil:
			w.done(0, err)
		default:
			return false
		}
		return true
	})
}

// failSnapshot handles a snapshot that could not be taken. The log keeps its entries meanwhile.
//
// Raft asks again with the next heartbeat, and a state machine that cannot be frozen would hardly do anything else. So from
// the third failure in a row on, raft's requests are ignored for a growing pause, an election timeout at most.
func (a *Applier) failSnapshot(err error) {
	pause := min(1<<min(max(a.snapshotFailures-1, 0), 10)-1, a.group.Node.ElectionTicks)
	a.group.Snapshots.pausedUntil.Store(a.group.Node.Peers.Ticks() + int64(pause))
	a.snapshotFailures++
	if !errors.Is(err, ErrClosed) {
		a.group.Log.Error("snapshot not taken", "error", err)
		a.group.Observer.Emit(Notification{Kind: SnapshotFailed, Detail: "not taken: " + err.Error()})
	}
	a.notifyWaiters(fmt.Errorf("node: group %d: snapshot not taken: %w", a.group.ID, err))
}

// CompactUnreadableLog replaces the log by a snapshot, because the log has an entry that cannot be read, and that entry keeps the shared
// log of all groups from shrinking. Peers that still need the truncated entries are sent the snapshot.
func (g *Group) CompactUnreadableLog() {
	if g.Started.Load() {
		g.Snapshots.logUnreadable.Store(true)
		if g.State != nil {
			g.ApplyStage.Enqueue(Task{commit: true}) // a commit serves in place of a snapshot
			return
		}
		g.Snapshots.stale.Store(true)
		g.requestSnapshot()
	}
}
