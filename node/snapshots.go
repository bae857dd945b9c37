package node

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/raft/diskspace"
	"github.com/connectraft/connect/internal/raft/drive"
	"github.com/connectraft/connect/internal/vfs"
	"github.com/connectraft/connect/snap"
	"github.com/connectraft/connect/transport"
)

// snapshots stores, sends and receives the snapshot files of one group. Package drive decides when: its files snapshots.go and
// snapshotsend.go list the steps.
type snapshots struct {
	group    *Group
	work     sync.WaitGroup           // the goroutines of RunInBackground
	loading  atomic.Pointer[loading]  // the snapshot that the state machine is restoring
	unstored atomic.Pointer[unstored] // the last snapshot from a peer, if it could not be stored
	inFlight snapshotsInFlight
	space    *diskspace.Group
}

var _ drive.SnapshotStore = (*snapshots)(nil)

func (s *snapshots) store() *snap.Store { return s.group.node.snaps }

// Create returns a writer for a new snapshot file. If the file might not fit on the disk, it returns a writer for a dry run instead.
func (s *snapshots) Create(meta snap.Meta) (drive.SnapshotWriter, error) {
	if dryRun, err := s.space.PlanSnapshot(meta.Index); dryRun != nil || err != nil {
		return dryRun, err
	}
	w, err := s.store().Create(meta)
	if err != nil {
		return nil, err
	}
	return snapshotWriter{w}, nil
}

// List returns the snapshots of the group, the newest first.
func (s *snapshots) List() []snap.Manifest { return s.store().List(s.group.id) }

// RemoveBefore removes the snapshots before index, except the listed ones.
func (s *snapshots) RemoveBefore(index uint64, except ...uint64) error {
	return s.store().RemoveBeforeExcept(s.group.id, index, except...)
}

// RunInBackground runs slow work on snapshot files on a goroutine of its own.
func (s groupEnvironment) RunInBackground(work func()) {
	s.snapshots.work.Add(1)
	s.node.background.Go(func() {
		defer s.snapshots.work.Done()
		work()
	})
}

// isFromLeader tells a leader's snapshot from one that a starting node has asked a peer for. The latter has no term.
func isFromLeader(m *pb.Message) bool { return m.GetTerm() != 0 }

// SendSnapshot sends the snapshot that m names to a peer, on a goroutine of its own.
func (s groupEnvironment) SendSnapshot(to uint64, m *pb.Message, ended func(error)) {
	work := func() { ended(s.snapshots.send(to, m)) }
	if isFromLeader(m) {
		s.node.background.Go(work)
		return
	}
	// A starting peer has asked for it. If this node already reads too much for peers, the peer has to ask again.
	s.node.readForPeer(work)
}

// send streams the snapshot that m names to a peer, and logs the result.
func (s *snapshots) send(to uint64, m *pb.Message) error {
	g, index, begin := s.group, m.GetSnapshot().GetMetadata().GetIndex(), time.Now()
	if err := s.stream(g.node.ctx, to, m); err != nil {
		g.log.Warn("snapshot not sent", "to", to, "index", index, "error", err)
		s.checkCorruption(index, err)
		g.emit(Event{Kind: SnapshotFailed, Peer: to, Index: index, Detail: "not sent: " + err.Error()})
		return err
	}
	g.log.Info("snapshot sent", "to", to, "index", index, "took", time.Since(begin))
	g.emit(Event{Kind: SnapshotSent, Peer: to, Index: index, Took: time.Since(begin)})
	return nil
}

func (s *snapshots) stream(ctx context.Context, to uint64, m *pb.Message) error {
	file, err := s.open(m)
	if err != nil {
		return err
	}
	defer file.Close()
	g, size := s.group, file.Manifest().Size
	progress, end := s.inFlight.begin(SnapshotTransfer{Peer: to, Index: file.Manifest().Index, Sending: true, Bytes: size,
		Rate: max(0, g.node.options.SnapshotRate)}, &g.drive.GroupRemoved)
	defer end()
	return g.node.transport.SendSnapshot(ctx, to, g.id, m, size, outgoing{file, progress})
}

// open opens the snapshot that m names. It fails if a snapshot from a peer has replaced that file since: the new file has the
// same index and state, but other bytes.
func (s *snapshots) open(m *pb.Message) (*snap.File, error) {
	wanted, err := snap.ParseManifest(m.GetSnapshot().GetData())
	if err != nil {
		return nil, err
	}
	file, err := s.store().OpenFile(s.group.id, wanted.Index)
	if err == nil && file.Manifest().Digest != wanted.Digest {
		return nil, errors.Join(fmt.Errorf("%w: snapshot %d is another one by now", snap.ErrNotFound, wanted.Index), file.Close())
	}
	return file, err
}

// HandleSnapshot is where a snapshot from a peer arrives.
func (h handler) HandleSnapshot(ctx context.Context, from, group uint64, m *pb.Message, size int64,
	body io.Reader) error {
	g := h.node.Group(group)
	if g == nil {
		return fmt.Errorf("node: group %d does not run here", group)
	}
	return g.snapshots.receive(ctx, from, m, size, body)
}

// receive stores the body of a snapshot from a peer, and then hands the message to raft, which decides whether to restore it.
// It returns when the snapshot is durable.
func (s *snapshots) receive(ctx context.Context, from uint64, m *pb.Message, size int64, body io.Reader) error {
	g := s.group
	manifest, err := snap.ParseManifest(m.GetSnapshot().GetData())
	if err != nil {
		return err
	}
	meta := m.GetSnapshot().GetMetadata()
	if manifest.Group != g.id || manifest.Index != meta.GetIndex() ||
		manifest.Term != meta.GetTerm() || manifest.Size != size {
		return fmt.Errorf("node: the manifest of snapshot %d is of another snapshot",
			meta.GetIndex())
	}
	startup := g.drive.Startup.Load()
	switch {
	case isFromLeader(m):
		if !g.drive.Started.Load() || g.drive.Failure() != nil {
			return fmt.Errorf("node: group %d takes no snapshot now", g.id)
		}
		if err := g.node.awaitLog(ctx); err != nil {
			return err
		}
		if err := s.save(ctx, from, manifest, body); err != nil {
			return err
		}
		// The sender need not be the leader: a follower of an earlier release sends its own snapshot with the leader's message.
		// The leader has checked that its log continues that snapshot.
		g.post(drive.Event{Kind: drive.EventSnapshot, From: m.GetFrom(), Messages: []*pb.Message{m}})
		return nil
	case startup.AcceptsSnapshot(manifest.Index): // of no leader: the group has asked for it
		err := s.save(ctx, from, manifest, body)
		startup.StoredSnapshot(from, m, err)
		return err
	}
	return errors.New("node: the group has not begun, and waits for no such snapshot")
}

// save writes a snapshot from a peer to disk, durably.
func (s *snapshots) save(ctx context.Context, from uint64, manifest snap.Manifest, body io.Reader) error {
	g, begin := s.group, time.Now()
	progress, end := s.inFlight.begin(SnapshotTransfer{Peer: from, Index: manifest.Index, Bytes: manifest.Size},
		&g.drive.GroupRemoved)
	err := s.store().ReceiveContext(ctx, manifest, incoming{body, progress, s})
	end()
	s.recordStoreResult(from, &manifest, err)
	if g.drive.GroupRemoved.Load() { // the removal may have deleted the group's files before this one was stored
		return errors.Join(ErrGroupRemoved, err, s.store().RemoveGroup(g.id))
	}
	if err != nil {
		g.log.Warn("snapshot not received", "from", from, "index", manifest.Index, "error", err)
		g.emit(Event{Kind: SnapshotFailed, Peer: from, Index: manifest.Index,
			Detail: "not received: " + err.Error()})
		return err
	}
	g.emit(Event{Kind: SnapshotReceived, Peer: from, Index: manifest.Index, Bytes: manifest.Size,
		Took: time.Since(begin)})
	g.log.Info("snapshot received", "from", from, "index", manifest.Index, "bytes", manifest.Size)
	return nil
}

// Load opens a snapshot for the state machine to restore.
func (s *snapshots) Load(index uint64) (drive.SnapshotReader, error) {
	l := &loading{snapshots: s, index: index}
	for _, m := range s.List() {
		if m.Index == index {
			l.size = m.Size
		}
	}
	s.loading.Store(l)
	r, err := s.store().Load(s.group.id, index)
	if err != nil {
		s.loading.Store(nil)
		return nil, err
	}
	l.Reader = r
	return l, nil
}

// checkCorruption stops the use of a snapshot if err shows that its file is damaged or missing. A peer that refuses a snapshot may
// have found a wrong digest, so in that case this node verifies the file.
func (s *snapshots) checkCorruption(index uint64, err error) {
	if errors.Is(err, transport.ErrSnapshotRefused) {
		err = s.group.node.verifySnapshot(s.group.id, index)
	}
	if _, damaged := errors.AsType[*snap.CorruptionError](err); damaged || isAny(err, snap.ErrNotFound, fs.ErrNotExist) {
		s.group.drive.MarkSnapshotCorrupt(index)
	}
}

// verifySnapshot checks the integrity of a snapshot file.
func (n *Node) verifySnapshot(group, index uint64) error {
	r, err := n.snaps.Load(group, index)
	if err != nil {
		return err
	}
	return r.Close()
}

// awaitLog waits while the log hangs or has no room. Meanwhile snapshots from a leader cannot be restored, and would pile up.
func (n *Node) awaitLog(ctx context.Context) error {
	for d := &n.drive.Disk; d.Stalled.Load() || d.Stopped(); {
		select {
		case <-time.After(n.options.Tick):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}

// snapshotWriter makes the errors of a full disk match ErrDiskFull.
type snapshotWriter struct{ *snap.Writer }

func (w snapshotWriter) Write(p []byte) (int, error) {
	n, err := w.Writer.Write(p)
	return n, asDiskFull(err)
}

func (w snapshotWriter) IsDryRun() bool { return false }

func (w snapshotWriter) Commit() (snap.Manifest, error) {
	m, err := w.Writer.Commit()
	return m, asDiskFull(err)
}

func asDiskFull(err error) error {
	if vfs.IsNoSpace(err) {
		return fmt.Errorf("%w: %w", ErrDiskFull, err)
	}
	return err
}
