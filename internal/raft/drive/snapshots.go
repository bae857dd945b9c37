package drive

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/connectraft/connect/snap"
)

// snapshotsKept is how many snapshots of a group stay on disk. The log is truncated up to the oldest of them, so that a
// damaged newest one costs nothing but time.
const snapshotsKept = 2

// SnapshotStore keeps the snapshots of a group.
type SnapshotStore interface {
	List() []snap.Manifest // the newest first
	Load(index uint64) (SnapshotReader, error)
	Create(snap.Meta) (SnapshotWriter, error)
	RemoveBefore(index uint64, except ...uint64) error
}

// SnapshotReader yields the state in a snapshot. Close returns an error unless all of it was read and is whole.
type SnapshotReader interface {
	io.ReadCloser
	Meta() snap.Meta
}

// SnapshotWriter writes a snapshot, which is there as a whole once Commit has returned.
type SnapshotWriter interface {
	io.Writer
	Commit() (snap.Manifest, error)
	Abort() error
}

// Snapshots is what the stages of a group share about its snapshots.
type Snapshots struct {
	Store SnapshotStore
	// newest is the manifest of the one that peers are sent; nil when there is none. The apply stage writes it.
	newest atomic.Pointer[snap.Manifest]
	// stale says that newest is of no use to a peer, and another one has to be cut.
	stale atomic.Bool
	// asked says that the apply stage has been asked for one for peers, and has not come to that. Raft asks with every
	// heartbeat, and a state machine may be at one task for hours.
	asked atomic.Bool
	// pausedUntil is the tick before which raft gets none cut: see failSnapshot.
	pausedUntil atomic.Int64
	// unreadable says that something in the log cannot be read: the next snapshot stands for all before it.
	unreadable atomic.Bool
	used       atomic.Int64  // the tick at which a peer was last to be sent newest
	restoring  atomic.Int64  // installed snapshots on their way to the state machine
	distrusted atomic.Uint64 // the index of the last one that could not be read
	oldest     atomic.Uint64 // the index of the older one of those that are kept; 0 = there are too few
	// pinned is what peers need that are brought up with a snapshot: see pins.go. The event loop writes it.
	pinned  atomic.Pointer[[]retention]
	readers logReaders
}

// Newest returns the newest snapshot, nil when there is none.
func (s *Snapshots) Newest() *snap.Manifest { return s.newest.Load() }

// Restoring reports whether a snapshot of a leader is on its way to the state machine.
func (s *Snapshots) Restoring() bool { return s.restoring.Load() != 0 }

// index of the newest snapshot, 0 = none.
func (s *Snapshots) index() uint64 {
	if m := s.newest.Load(); m != nil {
		return m.Index
	}
	return 0
}

// forPeers returns the newest snapshot if every member of now can be sent it, else nil.
func (s *Snapshots) forPeers(now *pb.ConfState) *snap.Manifest {
	m := s.newest.Load()
	if m == nil || s.stale.Load() || !covers(m.ConfState, now) {
		return nil
	}
	return m
}

// covers reports whether a snapshot with the members of state can be sent to every member of now. A node ignores a
// snapshot that does not have it as a member, and its leader would send the same one again for ever, so a snapshot from
// before the change that added a member is of no use to it.
func covers(state, now *pb.ConfState) bool {
	return !slices.ContainsFunc(AllIDs(now), func(id uint64) bool { return !IsMember(state, id) })
}

// SnapshotForPeers is what raft sends to a follower that lags behind the log: a manifest; the transport streams the
// body beside it. Without a usable one, one is cut and raft asks again later.
func (g *Group) SnapshotForPeers() (*pb.Snapshot, error) {
	m := g.Snapshots.forPeers(g.conf.Load())
	if m == nil {
		if g.Node.Peers.Ticks() >= g.Snapshots.pausedUntil.Load() {
			g.requestSnapshot()
		}
		return nil, raft.ErrSnapshotTemporarilyUnavailable
	}
	g.Snapshots.used.Store(g.Node.Peers.Ticks())
	data, err := m.AppendBinary(nil)
	if err != nil {
		return nil, fmt.Errorf("node: manifest of snapshot %d: %w", m.Index, err)
	}
	return &pb.Snapshot{Data: data, Metadata: &pb.SnapshotMetadata{Index: new(m.Index), Term: new(m.Term),
		ConfState: proto.CloneOf(m.ConfState)}}, nil
}

// requestSnapshot has a snapshot cut that peers can be sent.
func (g *Group) requestSnapshot() {
	if g.Snapshots.asked.CompareAndSwap(false, true) {
		g.Shell.Apply(Task{snapshot: true})
	}
}

// maybeSnapshot cuts a snapshot when enough was applied since the last one, or when asked. A machine that can be frozen
// writes its state beside the apply stage. Any other one does so in it, because nothing may change the state meanwhile, and
// only the file is made durable beside it; the members do that one after the other, see cutting.go.
func (a *Applier) maybeSnapshot(asked bool) {
	g, o := a.group, &a.group.Node.Options
	if asked {
		g.Snapshots.asked.Store(false) // first: a later request may need a newer snapshot
		a.neededForPeers = true
	}
	if a.Applied() == 0 || a.snapshotting || g.State != nil && (!asked || a.Committed() != a.Applied()) {
		return // while one is being cut the next entry asks again; one of a state on disk follows a commit
	}
	// What raft waits for may have been cut meanwhile.
	a.neededForPeers = a.neededForPeers && g.Snapshots.forPeers(a.Membership().State) == nil
	due := g.State == nil && (a.entriesSince >= o.SnapshotEntries || a.bytesSince >= o.SnapshotBytes)
	called := a.neededForPeers || len(a.snapshotWaiters) > 0
	if !due && !called {
		g.standstill.needNone()
		return
	}
	begun := g.Node.Clock.Now().Mono
	write := a.stage.Freeze()
	if write != nil {
		g.standstill.needNone() // a machine that could not be frozen before may have a permit
	} else if !a.mayStandStill(called) {
		return
	}
	a.neededForPeers = false // if this one fails raft asks again
	if g.State == nil {
		a.entriesSince, a.bytesSince = 0, 0 // also after an error: the next try comes when as much again was applied
	}
	w, err := a.writeSnapshot(write == nil)
	stood := time.Duration(g.Node.Clock.Now().Mono - begun)
	g.standstill.total.Add(int64(stood))
	if write == nil {
		a.endStandstill(stood)
	}
	if err != nil {
		if g.State != nil && write != nil {
			err = errors.Join(err, write(noWriter{})) // it has a part of the store open until it is called
		}
		a.failSnapshot(err)
		return
	}
	a.snapshotting, a.commits.snapshot = true, a.Applied()
	g.Shell.Beside(func() {
		if write != nil {
			if err := g.writeFrozen(write, w); err != nil {
				g.Shell.Apply(Task{taken: &takenSnapshot{err: errors.Join(err, w.Abort())}})
				return
			}
		}
		m, err := w.Commit()
		g.Shell.Apply(Task{taken: &takenSnapshot{m, time.Duration(g.Node.Clock.Now().Mono - begun), stood, err}})
	})
}

// writeSnapshot begins a snapshot of the present state, and has the state machine write it if it stands still.
func (a *Applier) writeSnapshot(stands bool) (SnapshotWriter, error) {
	at := a.stage.Position()
	w, err := a.group.Snapshots.Store.Create(snap.Meta{Group: a.group.ID, Index: at.Index, Term: at.Term,
		ConfState: at.Members, Time: at.Clock})
	if err != nil || !stands {
		return w, err
	}
	if a.group.State != nil { // nothing may be committed after a panic of a state on disk, so that one ends the group
		err = a.stage.Snapshot(w)
	} else {
		err = a.group.writeState(a.stage.Snapshot, w)
	}
	if err != nil {
		return nil, errors.Join(err, w.Abort())
	}
	return w, nil
}

// noWriter takes nothing.
type noWriter struct{}

func (noWriter) Write([]byte) (int, error) { return 0, errors.New("the snapshot was given up") }

// writeState has a state machine write its state. A panic there concerns that snapshot alone.
func (g *Group) writeState(write func(io.Writer) error, w io.Writer) (err error) {
	defer func() {
		if v := recover(); v != nil {
			g.logPanic("the snapshot of a state machine", v)
			err = fmt.Errorf("panic in the state machine: %v", v)
		}
	}()
	return write(w)
}

// writeFrozen has a state written that was frozen.
func (g *Group) writeFrozen(write func(io.Writer) error, w io.Writer) error {
	if s, ok := w.(interface{ SyncAlong() }); ok {
		s.SyncAlong()
	}
	return g.writeState(write, untilClosed{g, w})
}

// untilClosed ends the writing of a large state when the node closes, or the group is removed.
type untilClosed struct {
	group *Group
	io.Writer
}

func (u untilClosed) Write(b []byte) (int, error) {
	if u.group.Node.Closing.Load() || u.group.GroupRemoved.Load() {
		return 0, ErrClosed
	}
	return u.Writer.Write(b)
}

// takenSnapshot is a snapshot that was made durable, or could not be.
type takenSnapshot struct {
	manifest snap.Manifest
	took     time.Duration // in all
	stood    time.Duration // for how long of it nothing was applied
	err      error
}

// finishSnapshot takes the end of a snapshot that was cut.
func (a *Applier) finishSnapshot(c *takenSnapshot) {
	a.snapshotting = false
	err := c.err
	if err == nil {
		err = a.adoptSnapshot(c.manifest.Index)
	}
	if err != nil {
		a.failSnapshot(err)
		return
	}
	a.snapshotFailures = 0
	m := &c.manifest
	a.group.Log.Info("snapshot cut", "index", m.Index, "bytes", m.Size, "took", c.took,
		"stood_still", c.stood)
	a.group.standstill.took.Store(int64(c.took))
	a.group.Shell.Emit(Event{Kind: SnapshotCut, Index: m.Index, Term: m.Term, Bytes: m.Size, Took: c.took,
		Stood: c.stood})
}

// snapshotWaiter is a caller that waits for a snapshot of its own node.
type snapshotWaiter struct {
	index uint64 // that the snapshot must reach
	end   func(index uint64, err error)
}

// WantSnapshot has the group cut a snapshot now, unless the newest one is of use and has everything that is applied. end is
// called once, with the index that the snapshot reaches when it is on disk. One that a leader has sent meanwhile will do.
func (g *Group) WantSnapshot(end func(index uint64, err error)) {
	if !g.Shell.Apply(Task{waiter: end}) {
		end(0, g.StopError())
	}
}

// answerWaiters ends the calls that wait for a snapshot which is there now, or all of them with the reason why there is none.
func (a *Applier) answerWaiters(err error) {
	newest, stale := a.group.Snapshots.index(), a.group.Snapshots.stale.Load()
	a.snapshotWaiters = slices.DeleteFunc(a.snapshotWaiters, func(w snapshotWaiter) bool {
		switch {
		case w.index <= newest && !stale: // else it may be damaged
			w.end(newest, nil)
		case err != nil:
			w.end(0, err)
		default:
			return false
		}
		return true
	})
}

// failSnapshot notes a snapshot that could not be cut. The log keeps everything meanwhile.
//
// Raft asks again with the next heartbeat, and a state machine that cannot be frozen would hardly do anything else. So from the
// third miss in a row on, raft gets the next one after a growing pause, an election timeout at most.
func (a *Applier) failSnapshot(err error) {
	pause := min(1<<min(max(a.snapshotFailures-1, 0), 10)-1, a.group.Node.ElectionTicks)
	a.group.Snapshots.pausedUntil.Store(a.group.Node.Peers.Ticks() + int64(pause))
	a.snapshotFailures++
	if !errors.Is(err, ErrClosed) {
		a.group.Log.Error("snapshot not cut", "err", err)
		a.group.Shell.Emit(Event{Kind: SnapshotFailed, Detail: "not cut: " + err.Error()})
	}
	a.answerWaiters(fmt.Errorf("node: group %d: snapshot not cut: %w", a.group.ID, err))
}

// adoptSnapshot makes the snapshot at index the newest that counts, removes those it replaces, and has the log truncated up to
// the oldest one that is kept. Snapshots beyond index came from a leader and wait for raft to take them.
func (a *Applier) adoptSnapshot(index uint64) error {
	g, s := a.group, &a.group.Snapshots
	if index < s.index() {
		return nil // a newer one has settled meanwhile
	}
	var kept []snap.Manifest
	for _, m := range s.Store.List() {
		if m.Index <= index && len(kept) < snapshotsKept {
			kept = append(kept, m)
		}
	}
	if len(kept) == 0 || kept[0].Index != index {
		return fmt.Errorf("node: snapshot %d of group %d is gone", index, g.ID)
	}
	s.used.Store(g.Node.Peers.Ticks())
	s.newest.Store(&kept[0])
	s.stale.Store(false)
	if s.unreadable.Swap(false) {
		g.truncate(index)
		return nil
	}
	if len(kept) < snapshotsKept || g.State != nil { // what is on disk in its place is truncated by commits
		return nil
	}
	s.oldest.Store(kept[len(kept)-1].Index)
	g.removeUnneeded()
	return nil
}

// Distrust lets go of a snapshot that cannot be read. If it is the newest one, raft gets none until a new one is cut.
func (g *Group) Distrust(index uint64) {
	g.Snapshots.distrusted.Store(index)
	if index == g.Snapshots.index() {
		g.Snapshots.stale.Store(true)
	}
}

// GiveUpLog has a snapshot take the place of the log, which has an entry that cannot be read and that pins the log of
// all groups. Peers that still need such entries are sent the snapshot.
func (g *Group) GiveUpLog() {
	if g.Begun.Load() {
		g.Snapshots.unreadable.Store(true)
		if g.State != nil {
			g.Shell.Apply(Task{commit: true}) // which is as good
			return
		}
		g.Snapshots.stale.Store(true)
		g.requestSnapshot()
	}
}
