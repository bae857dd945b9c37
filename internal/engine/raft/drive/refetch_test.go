package drive

import (
	"bytes"
	"encoding/binary"
	"io"
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/snap"
	"github.com/connectraft/connect/wal"
)

// oneSnapshot is a store with one snapshot, or with none while body is nil.
type oneSnapshot struct {
	noSnapshots
	meta snap.Meta
	body []byte
}

func (s *oneSnapshot) List() []snap.Manifest {
	if s.body == nil {
		return nil
	}
	return []snap.Manifest{{Meta: s.meta}}
}

func (s *oneSnapshot) Load(uint64) (SnapshotReader, error) {
	return openSnapshot{bytes.NewReader(s.body), s.meta}, nil
}

type openSnapshot struct {
	io.Reader
	meta snap.Meta
}

func (s openSnapshot) Meta() snap.Meta { return s.meta }
func (openSnapshot) Close() error      { return nil }

// server is a SnapshotSender that records the snapshot message that its group sends.
type server struct {
	*fake
	message *pb.Message
}

func (s *server) SendSnapshot(_ uint64, m *pb.Message, _ func(error)) { s.message = m }

// Node 3 was elected in term 6 and then cut off. The others committed entry 10 in term 7, and node 3 lacks that entry. Node 1
// has lost its snapshots and starts from node 2's snapshot. A late append from node 3 must not look like lost data to node 1.
func TestRefetchedSnapshotUpdatesTerm(t *testing.T) {
	members := &pb.ConfState{Voters: []uint64{1, 2, 3, 4, 5}}
	meta := snap.Meta{Group: 1, Index: 10, Term: 3, ConfState: members}
	peerState := apply.New(noopMachine{})
	peerState.Init(apply.Position{Index: 10, Term: 3, Members: members}, nil)
	var body bytes.Buffer
	if err := peerState.Snapshot(&body); err != nil {
		t.Fatal(err)
	}
	other, peer := newFake(t, 1, 2, 3, 4, 5)
	env := &server{fake: other}
	peer.SnapshotSender = env
	peer.Started.Store(true)
	peer.Term.Store(7)
	peer.Applier.applied.Store(10)
	peer.Snapshots.newest.Store(&snap.Manifest{Meta: meta})
	if err := peer.Snapshots.serveSnapshot(1, binary.LittleEndian.AppendUint64(nil, 8)); err != nil || env.message == nil {
		t.Fatalf("no snapshot is sent: %v", err)
	}

	f, d := newFake(t, 1, 2, 3, 4, 5)
	store := &oneSnapshot{meta: meta}
	d.Snapshots.Store = store
	if err := f.Append(wal.Update{Group: 1, State: &wal.State{Term: 5, Commit: 8},
		Mark:    &wal.Mark{Index: 8, Term: 3, ConfState: members},
		Entries: []*pb.Entry{{Index: new(uint64(9)), Term: new(uint64(3))}}}); err != nil {
		t.Fatal(err)
	}
	d.NeedsVoterConfirmation.Store(d.HasEmptyLog())
	if deferred, err := d.Start(); err != nil || !deferred {
		t.Fatalf("Start() = %t, %v; want a deferred start", deferred, err)
	}
	r := NewDeferredStart(d)
	if done, err := r.Step(); done || err != nil || !r.AcceptsSnapshot(meta.Index) {
		t.Fatalf("the group does not wait for a snapshot: %t, %v", done, err)
	}
	store.body = body.Bytes()
	r.StoredSnapshot(2, env.message, nil)
	if done, err := r.Step(); !done || err != nil {
		t.Fatalf("the group did not start: %v", err)
	}
	in := f.inbox.Take()
	d.Step(&in)
	d.Step(&Input{messages: []peerMessage{{3, &pb.Message{Type: pb.MsgApp.Enum(), From: new(uint64(3)), To: new(uint64(1)),
		Term: new(uint64(6)), Index: new(uint64(9)), LogTerm: new(uint64(3)), Commit: new(uint64(9)),
		Entries: []*pb.Entry{{Index: new(uint64(10)), Term: new(uint64(6))}}}}}})
	if why := d.Failure(); why != nil {
		t.Errorf("the group failed: %s", *why)
	}
}
