package sim

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/connectraft/connect/internal/engine/raft/drive"
	"github.com/connectraft/connect/snap"
	"github.com/connectraft/connect/wal"
)

// snapStore replaces package snap with in-memory snapshots, which are written atomically and survive every crash. The real
// store needs real files, and has its own crash tests.
type snapStore struct{ all []*snapshot }

type snapshot struct {
	snap.Manifest
	body    []byte
	corrupt bool // its checksum is wrong
}

func newSnapStore() *snapStore { return &snapStore{} }

// list returns the snapshots of a group, newest first.
func (s *snapStore) list(group uint64) (found []*snapshot) {
	for _, one := range s.all {
		if one.Group == group {
			found = append(found, one)
		}
	}
	slices.SortFunc(found, func(a, b *snapshot) int { return int(b.Index) - int(a.Index) })
	return found
}

// intact returns the positions of the intact snapshots, for the log.
func (s *snapStore) intact(group uint64) (ends []wal.Mark) {
	for _, one := range s.list(group) {
		if !one.corrupt {
			ends = append(ends, wal.Mark{Index: one.Index, Term: one.Term, ConfState: one.ConfState})
		}
	}
	return ends
}

func (s *snapStore) find(group, index uint64) *snapshot {
	for _, one := range s.all {
		if one.Group == group && one.Index == index {
			return one
		}
	}
	return nil
}

func (s *snapStore) put(one *snapshot) {
	s.all = slices.DeleteFunc(s.all, func(old *snapshot) bool {
		return old.Group == one.Group && old.Index == one.Index
	})
	s.all = append(s.all, one)
}

// groupSnapshots implements drive.SnapshotStore for one group.
type groupSnapshots struct{ g *group }

var _ drive.SnapshotStore = (*groupSnapshots)(nil)

func (s *groupSnapshots) store() *snapStore { return s.g.p.h.snaps }

func (s *groupSnapshots) List() (list []snap.Manifest) {
	for _, one := range s.store().list(s.g.id) {
		list = append(list, one.Manifest)
	}
	return list
}

func (s *groupSnapshots) RemoveBefore(index uint64, except ...uint64) error {
	s.store().all = slices.DeleteFunc(s.store().all, func(one *snapshot) bool {
		return one.Group == s.g.id && one.Index < index && !slices.Contains(except, one.Index)
	})
	return nil
}

func (s *groupSnapshots) Load(index uint64) (drive.SnapshotReader, error) {
	one := s.store().find(s.g.id, index)
	if one == nil {
		return nil, fmt.Errorf("snapshot %d of group %d is gone", index, s.g.id)
	}
	if one.corrupt {
		return nil, errCorruptSnapshot
	}
	return &snapshotReader{bytes.NewReader(s.g.p.h.body(one)), one.Meta}, nil
}

var errCorruptSnapshot = errors.New("sim: the snapshot is corrupt")

func (s *groupSnapshots) Create(meta snap.Meta) (drive.SnapshotWriter, error) {
	return &snapshotWriter{g: s.g, meta: meta}, nil
}

type snapshotReader struct {
	*bytes.Reader
	meta snap.Meta
}

func (r *snapshotReader) Meta() snap.Meta { return r.meta }
func (r *snapshotReader) Close() error    { return nil }

type snapshotWriter struct {
	bytes.Buffer
	g    *group
	meta snap.Meta
}

func (w *snapshotWriter) SyncIncrementally() {}

func (w *snapshotWriter) Commit() (snap.Manifest, error) {
	m := snap.Manifest{Meta: w.meta, Size: int64(w.Len())}
	w.g.p.h.snaps.put(&snapshot{Manifest: m, body: w.g.p.h.writeBody(w.Bytes())})
	w.g.note("snapshot cut", m.Index)
	return m, nil
}

func (w *snapshotWriter) Abort() error { return nil }

// SendSnapshot streams a snapshot to a peer in the background.
func (g *group) SendSnapshot(to uint64, m *pb.Message, ended func(error)) {
	index := m.GetSnapshot().GetMetadata().GetIndex()
	done := func(err error) {
		g.note("snapshot sent", to, index, boolWord(err == nil))
		if !g.w.is(forgetSnapshotReport) {
			ended(err)
		}
	}
	body := g.p.h.snaps.find(g.id, index)
	switch {
	case body == nil:
		g.p.after(0, func() { done(errors.New("snapshot is gone")) })
	case body.corrupt:
		g.drive.Snapshots.MarkCorrupt(index)
		g.p.after(0, func() { done(errCorruptSnapshot) })
	default:
		g.w.net.sendSnapshot(g.p, to, g.id, m, body, done)
	}
}

// receive accepts a peer's snapshot once its body has arrived, as node/snapshots.go does.
func (g *group) receive(from uint64, m *pb.Message, body *snapshot) error {
	meta := m.GetSnapshot().GetMetadata()
	if body.Index != meta.GetIndex() || body.Term != meta.GetTerm() || body.Group != g.id {
		return fmt.Errorf("snapshot %d does not match", meta.GetIndex())
	}
	stored := *body
	stored.body, stored.ConfState = bytes.Clone(body.body), proto.CloneOf(body.ConfState)
	switch repair := g.drive.DeferredStart.Load(); {
	case g.isAbsent:
		return drive.ErrGroupNotRunning
	case m.GetTerm() == 0:
		if !repair.AcceptsSnapshot(body.Index) {
			return errors.New("unexpected snapshot")
		}
		g.p.h.snaps.put(&stored)
		g.w.stats.refetched++
		g.p.mayCrashAt(crashAfterFetch)
		repair.StoredSnapshot(from, m, nil)
	case !g.drive.Started.Load() || g.drive.Failure() != nil:
		return errors.New("not accepting snapshots now")
	default:
		g.p.h.snaps.put(&stored)
		g.Post(drive.Event{Kind: drive.EventSnapshot, From: m.GetFrom(), Messages: []*pb.Message{m}})
	}
	g.note("snapshot received", from, body.Index)
	return nil
}
