// This file drives plain etcd-raft with the packages wal, snap and transport. It follows the steps
// in their package comments, as a program without package node would.

package transport_test

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log"
	"log/slog"
	"net"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/test/porttest"
	"github.com/connectraft/connect/internal/test/waittest"
	"github.com/connectraft/connect/snap"
	"github.com/connectraft/connect/transport"
	"github.com/connectraft/connect/wal"
)

const (
	group = 1
	// snapshotEntries is the number of entries between two snapshots.
	snapshotEntries = 20
)

var voters = &pb.ConfState{Voters: []uint64{1, 2, 3}}

func must[T any](v T, err error) T {
	check(err)
	return v
}

// check panics, because most errors occur outside the test's goroutine.
func check(err error) {
	if err != nil {
		panic(err)
	}
}

// storage adapts a wal.Group to raft.Storage.
type storage struct {
	*wal.Group
	snaps *snap.Store
}

func (s storage) FirstIndex() (uint64, error) { return s.Group.FirstIndex(), nil }
func (s storage) LastIndex() (uint64, error)  { return s.Group.LastIndex(), nil }

func (s storage) InitialState() (*pb.HardState, *pb.ConfState, error) {
	h := s.State()
	state := &pb.HardState{Term: &h.Term, Vote: &h.Vote, Commit: &h.Commit}
	return state, s.Mark().ConfState, nil
}

func (s storage) Snapshot() (*pb.Snapshot, error) {
	list := s.snaps.List(group)
	if len(list) == 0 {
		return nil, raft.ErrSnapshotTemporarilyUnavailable
	}
	m := list[0]
	data, err := m.AppendBinary(nil)
	metadata := &pb.SnapshotMetadata{Index: &m.Index, Term: &m.Term, ConfState: m.ConfState}
	return &pb.Snapshot{Data: data, Metadata: metadata}, err
}

// member replicates a count of commands. Only the goroutine of run uses raft and applied.
type member struct {
	log   *wal.Log
	snaps *snap.Store
	net   *transport.Transport

	raft    *raft.RawNode
	applied uint64
	inbox   chan func()

	count    atomic.Uint64 // commands applied
	received atomic.Uint64 // snapshots received

	cancel  context.CancelFunc
	running sync.WaitGroup
}

// post passes work to the goroutine of run. Raft tolerates the loss if the inbox is full.
func (m *member) post(f func()) {
	select {
	case m.inbox <- f:
	default:
	}
}

func (m *member) HandleRaft(_, _ uint64, msgs []*pb.Message) {
	for _, msg := range msgs {
		m.post(func() { _ = m.raft.Step(msg) })
	}
}

func (m *member) HandleSnapshot(_ context.Context, from, _ uint64, msg *pb.Message, _ int64,
	body io.Reader) error {
	manifest, err := snap.ParseManifest(msg.Snapshot.Data)
	if err != nil {
		return err
	}
	if err := m.snaps.Receive(manifest, body); err != nil {
		return err
	}

	m.received.Add(1)
	m.HandleRaft(from, group, []*pb.Message{msg})
	return nil
}

func (m *member) HandleRequest(uint64, uint64, transport.Kind, []byte) {}

func (m *member) PeerUp(_, _ uint64) {}

func (m *member) PeerLost(peer uint64) { m.post(func() { m.raft.ReportUnreachable(peer) }) }

func start(dir string, id uint64, addresses []string) *member {
	m := &member{inbox: make(chan func(), 4096), applied: 1}
	m.openStorage(dir, id)
	m.raft = must(raft.NewRawNode(&raft.Config{
		ID: id, ElectionTick: 20, HeartbeatTick: 1, PreVote: true,
		Storage: storage{m.log.Group(group), m.snaps}, Applied: m.applied,
		MaxSizePerMsg: 1 << 20, MaxInflightMsgs: 64,
		Logger: &raft.DefaultLogger{Logger: log.New(io.Discard, "", 0)},
	}))
	m.connect(id, addresses)

	var ctx context.Context
	ctx, m.cancel = context.WithCancel(context.Background())
	m.running.Go(func() { m.run(ctx) })
	return m
}

// openStorage bootstraps an empty directory, or restores the newest committed snapshot.
func (m *member) openStorage(dir string, id uint64) {
	m.log = must(wal.Open(wal.Options{Dir: filepath.Join(dir, "wal"), SegmentBytes: 1 << 16,
		Identity: wal.Identity{ClusterID: "plain", NodeID: id}}))
	m.snaps = must(snap.Open(filepath.Join(dir, "snap"), snap.Options{}))
	check(m.snaps.RemoveUnfinished())

	if len(m.log.Groups()) == 0 {
		first := wal.Update{Group: group, State: &wal.State{Term: 1, Commit: 1},
			Mark: &wal.Mark{Index: 1, Term: 1, ConfState: voters}}
		check(m.log.Append([]wal.Update{first}, true))
	}

	for _, s := range m.snaps.List(group) {
		if s.Index <= m.log.Group(group).State().Commit {
			m.restore(s.Index)
			return
		}
	}
}

func (m *member) connect(id uint64, addresses []string) {
	m.net = must(transport.New(transport.Options{
		ClusterID: "plain", NodeID: id, Incarnation: m.log.Identity().Incarnation,
		Address: addresses[id-1], Listener: must(net.Listen("tcp", addresses[id-1])),
		Handler: m, Logger: slog.New(slog.DiscardHandler),
	}))
	m.net.Start()
	for _, peer := range voters.Voters {
		if peer != id {
			m.net.SetPeer(peer, addresses[peer-1])
		}
	}
}

func (m *member) stop() {
	m.cancel()
	m.running.Wait()
	check(errors.Join(m.net.Close(), m.snaps.Close(), m.log.Close()))
}

func (m *member) restore(index uint64) {
	r := must(m.snaps.Load(group, index))
	defer r.Close()
	m.count.Store(binary.BigEndian.Uint64(must(io.ReadAll(r))))
	m.applied = r.Meta().Index
}

func (m *member) run(ctx context.Context) {
	tick := time.Tick(20 * time.Millisecond)
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick:
			m.raft.Tick()
		case f := <-m.inbox:
			f()
		}
		for m.raft.HasReady() {
			m.handleReady(ctx, m.raft.Ready())
		}
	}
}

func (m *member) handleReady(ctx context.Context, rd raft.Ready) {
	m.persist(rd)

	for _, msg := range rd.Messages {
		if msg.GetType() == pb.MsgSnap {
			m.running.Go(func() { m.sendSnapshot(ctx, msg) })
		} else {
			m.net.SendRaft(msg.GetTo(), group, []*pb.Message{msg})
		}
	}
	m.net.Flush()

	m.raft.Advance(rd)
	for _, e := range rd.CommittedEntries {
		m.apply(e)
	}
}

func (m *member) persist(rd raft.Ready) {
	u := wal.Update{Group: group, Entries: rd.Entries}
	if h := rd.HardState; !raft.IsEmptyHardState(h) {
		u.State = &wal.State{Term: h.GetTerm(), Vote: h.GetVote(), Commit: h.GetCommit()}
	}
	if s := rd.Snapshot.GetMetadata(); !raft.IsEmptySnap(rd.Snapshot) {
		u.Mark = &wal.Mark{Index: s.GetIndex(), Term: s.GetTerm(), ConfState: s.ConfState}
		m.restore(s.GetIndex())
	}
	check(m.log.Append([]wal.Update{u}, rd.MustSync || u.Mark != nil))
}

func (m *member) apply(e *pb.Entry) {
	m.applied = e.GetIndex()
	if len(e.Data) > 0 {
		m.count.Add(1)
	}
	if m.applied%snapshotEntries != 0 {
		return
	}

	meta := snap.Meta{Group: group, Index: m.applied, Term: e.GetTerm(), ConfState: voters}
	w := must(m.snaps.Create(meta))
	if _, err := w.Write(binary.BigEndian.AppendUint64(nil, m.count.Load())); err != nil {
		check(errors.Join(err, w.Abort()))
	}
	must(w.Commit())
	check(m.log.Compact(group, m.applied))
	check(m.snaps.RemoveBefore(group, m.applied))
}

func (m *member) sendSnapshot(ctx context.Context, msg *pb.Message) {
	status := raft.SnapshotFailure
	if f, err := m.snaps.OpenFile(group, msg.Snapshot.Metadata.GetIndex()); err == nil {
		defer f.Close()
		if m.net.SendSnapshot(ctx, msg.GetTo(), group, msg, f.Manifest().Size, f) == nil {
			status = raft.SnapshotFinish
		}
	}
	m.post(func() { m.raft.ReportSnapshot(msg.GetTo(), status) })
}

// Member 3 starts late and needs a snapshot. Then all three restart from their disks.
func TestPlainRaft(t *testing.T) {
	const commands = 50
	dirs, addresses := []string{t.TempDir(), t.TempDir(), t.TempDir()}, porttest.Addresses(t, 3)

	var members []*member
	startNext := func() {
		i := len(members)
		members = append(members, start(dirs[i], uint64(i+1), addresses))
	}
	stopAll := func() {
		for _, m := range members {
			m.stop()
		}
		members = nil
	}
	defer stopAll()

	counts := func() (counts []uint64) {
		for _, m := range members {
			counts = append(counts, m.count.Load())
		}
		return counts
	}
	await := func(what string, isDone func() bool) {
		t.Helper()
		if err := waittest.Until(func() string { return fmt.Sprint(counts()) }, isDone); err != nil {
			t.Fatalf("waiting for %s: %v", what, err)
		}
	}

	startNext()
	startNext()
	first := members[0]
	await("the commands", func() bool {
		first.post(func() { _ = first.raft.Propose([]byte("x")) }) // fails without a leader
		return slices.Min(counts()) >= commands
	})

	startNext()
	await("the snapshot", func() bool { return slices.Min(counts()) >= commands })
	if members[2].received.Load() == 0 {
		t.Error("member 3 has received no snapshot")
	}

	want := slices.Max(counts())
	stopAll()
	for range dirs {
		startNext()
	}
	await("recovery", func() bool { return slices.Min(counts()) >= want })
}
