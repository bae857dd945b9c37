package drive

import (
	"errors"
	"fmt"
	"slices"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/connectraft/connect/internal/engine/raft/replica"
	"github.com/connectraft/connect/snap"
)

// A leader sends a snapshot to a follower that needs compacted entries:
//
//  1. Raft calls storage.Snapshot and emits a MsgSnap. The message contains only the manifest, which identifies the file.
//  2. The event loop passes the message to sendSnapshot, which holds back log compaction and streams the file in the
//     background (node/snapshots.go, transport/snapshot_send.go).
//  3. The follower stores the file (node/snapshots.go), and then steps the MsgSnap. On the leader, reportSend reports the result
//     of the transfer to raft.
//  4. If the follower's raft accepts the snapshot, the log writer persists a snapshot marker and calls Group.deliver (writer.go).
//  5. Applier.installSnapshot restores the state machine from the file (applier.go).

// Snapshot implements raft.Storage. It returns the manifest of the newest snapshot, unless an interrupted transfer of an
// older snapshot can be resumed, or the state file can be sent (statefile.go).
func (s *storage) Snapshot() (*pb.Snapshot, error) {
	if resumable := s.driver.resumableSnapshot(); resumable != nil {
		return resumable, nil
	}
	if offer := s.driver.offerStateFile(); offer != nil {
		return offer, nil
	}
	snapshot, err := s.driver.Snapshots.ForPeers()
	if err != nil && !errors.Is(err, raft.ErrSnapshotTemporarilyUnavailable) {
		s.driver.Logger.Error("failed to prepare snapshot for sending", "error", err)
		return nil, raft.ErrSnapshotTemporarilyUnavailable
	}
	return snapshot, err
}

// ForPeers returns the manifest of the newest snapshot, in raft's form. If there is no usable snapshot, it requests
// one and returns raft.ErrSnapshotTemporarilyUnavailable; the caller retries later.
func (s *Snapshots) ForPeers() (*pb.Snapshot, error) {
	m := s.sendable(s.group.conf.Load())
	if m == nil {
		if s.group.Node.Peers.Ticks() >= s.backoffUntil.Load() {
			s.requestForPeers()
		}
		return nil, raft.ErrSnapshotTemporarilyUnavailable
	}
	s.lastUsed.Store(s.group.Node.Peers.Ticks())
	return RaftSnapshot(m)
}

// RaftSnapshot converts a manifest to raft's form.
func RaftSnapshot(m *snap.Manifest) (*pb.Snapshot, error) {
	data, err := m.AppendBinary(nil)
	if err != nil {
		return nil, fmt.Errorf("node: encode manifest of snapshot %d: %w", m.Index, err)
	}
	return &pb.Snapshot{Data: data, Metadata: &pb.SnapshotMetadata{Index: new(m.Index), Term: new(m.Term),
		ConfState: proto.CloneOf(m.ConfState)}}, nil
}

// sendable returns the newest snapshot if it can be sent to every member of conf, and nil otherwise.
func (s *Snapshots) sendable(conf *pb.ConfState) *snap.Manifest {
	m := s.newest.Load()
	if m == nil || s.stale.Load() || !includesMembers(m.ConfState, conf) {
		return nil
	}
	return m
}

// includesMembers reports whether a snapshot's configuration includes every current member. Raft ignores a snapshot that
// does not list the recipient, and the leader would resend it forever. So a new member needs a snapshot taken after it was
// added.
func includesMembers(snapshot, current *pb.ConfState) bool {
	return !slices.ContainsFunc(AllIDs(current), func(id uint64) bool { return !IsMember(snapshot, id) })
}

// requestForPeers requests a snapshot for followers, unless a request is already queued. The apply stage continues in
// Applier.maybeSnapshot.
func (s *Snapshots) requestForPeers() {
	if s.requestQueued.CompareAndSwap(false, true) {
		s.group.ApplyStage.Enqueue(Task{snapshotForPeer: true})
	}
}

// sendSnapshot starts streaming the snapshot file that m refers to. It sets a pin, which prevents the file and the entries
// after it from being removed. Within a term, raft sends one snapshot at a time to each peer. If a transfer from an earlier
// term is still running, its result is ignored.
//
// A MsgSnap without a term comes from serveSnapshot. Such a transfer also stands in for the next one that raft wants. That is safe
// because reporting success only makes raft probe the follower: it then finds the pinned entries, or asks for a snapshot again.
func (d *Driver) sendSnapshot(to uint64, m *pb.Message) {
	snapshot, previous, isRequested := m.GetSnapshot(), d.pins[to], m.GetTerm() == 0
	switch {
	case !previous.isRequested:
	case previous.state == pinSending:
		return // raft gets the result of the running transfer
	case previous.state == pinCatchingUp && !isRequested:
		previous.isRequested = false
		d.setPin(to, previous)
		d.Do(func(r *replica.Replica) { r.SnapshotSent(to, nil) })
		return
	}
	p := pin{state: pinSending, snapshot: snapshot, index: snapshot.GetMetadata().GetIndex(), failures: previous.failures,
		retriesFile: previous.retriesFile, isRequested: isRequested}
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

// reportSend reports the result of a transfer to raft, which has paused replication to the peer. The pin remains until the
// peer has caught up or the pin expires.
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

// failSend handles a failed transfer. Raft retries as soon as the failure is reported, which would be hundreds of times per
// second for a peer with a full disk. So repeated failures are reported with exponential backoff.
func (d *Driver) failSend(r *replica.Replica, to uint64, p pin, err error) {
	p.corrupt = p.snapshotIndex() == d.Snapshots.corruptIndex.Load() // copied because corruptIndex may be overwritten
	p.retriesFile = p.failures == 0 && IsStateFile(p.snapshot) && !errors.Is(err, ErrFileUnusable)
	delay := d.Node.backoffTicks(p.failures)
	p.failures++
	if delay == 0 {
		d.reportSend(r, to, p, err)
		return
	}
	p.state, p.deadline = pinBackoff, d.Node.Peers.Ticks()+int64(delay)
	d.setPin(to, p)
}

var errSendFailed = errors.New("snapshot transfer failed")

// resumableSnapshot returns the oldest usable snapshot whose transfer has failed, or nil. The peer may already have part of
// that file.
func (d *Driver) resumableSnapshot() *pb.Snapshot {
	var oldest *pb.Snapshot
	s := &d.Snapshots
	for _, p := range d.pins {
		index := p.snapshotIndex()
		isCorrupt := p.corrupt || index == s.corruptIndex.Load()
		if p.state != pinSendFailed || isCorrupt || s.stale.Load() || IsStateFile(p.snapshot) {
			continue
		}
		hasLogGap := index+1 < d.RaftLog().FirstIndex()
		if hasLogGap || !includesMembers(p.snapshot.GetMetadata().GetConfState(), d.conf.Load()) {
			continue
		}
		if oldest == nil || index < oldest.GetMetadata().GetIndex() {
			oldest = p.snapshot
		}
	}
	return oldest
}

// MarkCorrupt prevents an unreadable snapshot from being sent. If it is the newest snapshot, raft's next request
// causes a new one to be taken.
func (s *Snapshots) MarkCorrupt(index uint64) {
	s.corruptIndex.Store(index)
	if index == s.index() {
		s.stale.Store(true)
	}
}
