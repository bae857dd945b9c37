package drive

import (
	"errors"
	"fmt"
	"slices"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/connectraft/connect/internal/raft/replica"
	"github.com/connectraft/connect/snap"
)

// How a leader sends a snapshot to a follower that needs entries which the log no longer has:
//
//  1. Raft calls storage.Snapshot, and puts the result into a MsgSnap. That is only the manifest, which names a file.
//  2. Driver.send hands the message to sendSnapshot, which pins the log (pins.go) and has the node stream the file beside the
//     event loop (node/snapshots.go, transport/snapshot_send.go).
//  3. The follower's node stores the file (node/snapshots.go), and only then posts the message to its raft, as EventSnapshot.
//  4. If raft accepts it, the log writer marks the log with the snapshot, and Group.deliver has the apply stage restore the
//     state machine from the file (Applier.restore).
//  5. The leader tells its raft how the send has ended (reportSend).

// Snapshot implements raft.Storage. It returns the manifest of the newest snapshot, or of an older one whose send has failed.
func (s *storage) Snapshot() (*pb.Snapshot, error) {
	if resumable := s.driver.resumableSnapshot(); resumable != nil {
		return resumable, nil
	}
	snapshot, err := s.driver.SnapshotForPeers()
	if err != nil && !errors.Is(err, raft.ErrSnapshotTemporarilyUnavailable) {
		s.driver.Log.Error("snapshot cannot be sent", "error", err)
		return nil, raft.ErrSnapshotTemporarilyUnavailable
	}
	return snapshot, err
}

// SnapshotForPeers returns the manifest of the newest snapshot, in raft's form. If there is no usable snapshot, it requests
// one and returns raft.ErrSnapshotTemporarilyUnavailable; the caller asks again later.
func (g *Group) SnapshotForPeers() (*pb.Snapshot, error) {
	m := g.Snapshots.forPeers(g.conf.Load())
	if m == nil {
		if g.Node.Peers.Ticks() >= g.Snapshots.pausedUntil.Load() {
			g.requestSnapshot()
		}
		return nil, raft.ErrSnapshotTemporarilyUnavailable
	}
	g.Snapshots.lastUsed.Store(g.Node.Peers.Ticks())
	data, err := m.AppendBinary(nil)
	if err != nil {
		return nil, fmt.Errorf("node: manifest of snapshot %d: %w", m.Index, err)
	}
	return &pb.Snapshot{Data: data, Metadata: &pb.SnapshotMetadata{Index: new(m.Index), Term: new(m.Term),
		ConfState: proto.CloneOf(m.ConfState)}}, nil
}

// forPeers returns the newest snapshot if it can be sent to every member of now, else nil.
func (s *Snapshots) forPeers(now *pb.ConfState) *snap.Manifest {
	m := s.newest.Load()
	if m == nil || s.stale.Load() || !includesMembers(m.ConfState, now) {
		return nil
	}
	return m
}

// includesMembers reports whether a snapshot with the members of state can be sent to every member of now. A node ignores a snapshot
// that does not list it as a member, and its leader would send that snapshot again for ever. So a new member cannot use a
// snapshot from before it was added.
func includesMembers(state, now *pb.ConfState) bool {
	return !slices.ContainsFunc(AllIDs(now), func(id uint64) bool { return !IsMember(state, id) })
}

// requestSnapshot has the apply stage take a snapshot for peers, unless such a request is pending.
func (g *Group) requestSnapshot() {
	if g.Snapshots.requested.CompareAndSwap(false, true) {
		g.ApplyStage.Enqueue(Task{snapshot: true})
	}
}

// sendSnapshot sends the snapshot that m names to a peer. Within a term raft sends each peer one snapshot at a time. A send from
// an earlier term may still be running: its result is ignored.
func (d *Driver) sendSnapshot(to uint64, m *pb.Message) {
	snapshot := m.GetSnapshot()
	p := pin{state: pinSending, snapshot: snapshot, index: snapshot.GetMetadata().GetIndex(), failures: d.pins[to].failures}
	d.setPin(to, p)
	d.SnapshotSender.SendSnapshot(to, m, func(err error) {
		d.Do(func(r *replica.Replica) {
			switch {
			case d.pins[to].snapshot != snapshot: // a newer send to this peer has replaced the pin
			case err == nil:
				p.failures = 0
				d.reportSend(r, to, p, nil)
			default:
				d.failSend(r, to, p, err)
			}
		})
	})
}

// reportSend tells raft whether the snapshot of a pin has reached the peer. Raft sends the peer no entries until it knows.
func (d *Driver) reportSend(r *replica.Replica, to uint64, p pin, err error) {
	r.SnapshotSent(to, err)
	switch {
	case err != nil:
		p.state, p.deadline = pinSendFailed, d.pinExpiry()
	case d.connected(to):
		p.state = pinCatchingUp
	default:
		p.state, p.deadline = pinPeerLost, d.pinExpiry()
	}
	d.setPin(to, p)
}

// failSend handles a failed send. Raft sends a snapshot again as soon as it learns of the failure, so a peer with a full disk would
// get it hundreds of times a second. From the second failure in a row on, raft is therefore told after a growing delay, an
// election timeout at most.
func (d *Driver) failSend(r *replica.Replica, to uint64, p pin, err error) {
	p.corrupt = p.snapshotIndex() == d.Snapshots.corruptIndex.Load() // distrusted remembers only one snapshot
	delay := min(1<<min(p.failures, 10)-1, d.Node.ElectionTicks)
	p.failures++
	if delay == 0 {
		d.reportSend(r, to, p, err)
		return
	}
	p.state, p.deadline = pinBackoff, d.Node.Peers.Ticks()+int64(delay)
	d.setPin(to, p)
}

var errSendFailed = errors.New("the snapshot was not sent")

// resumableSnapshot returns the oldest snapshot whose send has failed and that the log still continues; nil if there is none.
func (d *Driver) resumableSnapshot() *pb.Snapshot {
	var found *pb.Snapshot
	s, now := &d.Snapshots, d.conf.Load()
	for _, p := range d.pins {
		meta := p.snapshot.GetMetadata()
		if p.state == pinSendFailed && !p.corrupt && !s.stale.Load() && p.snapshotIndex() != s.corruptIndex.Load() &&
			p.snapshotIndex()+1 >= d.Wal().FirstIndex() && includesMembers(meta.GetConfState(), now) &&
			(found == nil || p.snapshotIndex() < found.GetMetadata().GetIndex()) {
			found = p.snapshot
		}
	}
	return found
}

// MarkSnapshotCorrupt stops the use of a snapshot that cannot be read. If that is the newest one, raft gets no snapshot until another is
// taken.
func (g *Group) MarkSnapshotCorrupt(index uint64) {
	g.Snapshots.corruptIndex.Store(index)
	if index == g.Snapshots.index() {
		g.Snapshots.stale.Store(true)
	}
}
