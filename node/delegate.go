package node

import (
	"context"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/snap"
	"github.com/connectraft/connect/transport"
)

// delegatedBytesMin is the size from which a leader asks whether a follower can send a snapshot. It has sent a smaller one
// before it has found out.
const delegatedBytesMin = 16 << 20

// delegate has a follower send a snapshot for this leader, so that the leader's disk and network are spared. It reports
// false when none has one that fits, or the transfer has failed: then the leader sends its own. Why this is no concern of
// raft is in internal/raft/drive/delegate.go.
func (s *snapshots) delegate(ctx context.Context, to uint64, m *pb.Message) bool {
	own, err := snap.ParseManifest(m.GetSnapshot().GetData())
	if err != nil || own.Size < delegatedBytesMin || m.GetTerm() == 0 {
		return false
	}
	for _, id := range s.group.drive.Delegates(to) {
		message := s.offered(ctx, id, m)
		if message == nil {
			continue
		}
		if err = s.sendThrough(ctx, id, to, message); err == nil {
			s.group.log.Info("snapshot sent by a follower", "follower", id, "to", to,
				"index", message.GetSnapshot().GetMetadata().GetIndex())
			return true
		}
		s.group.log.Warn("snapshot not sent by a follower: the leader sends its own", "follower", id, "to", to, "err", err)
		return false
	}
	return false
}

// offered asks a follower which snapshot it has, and returns the message to go with that; nil if it does not fit.
func (s *snapshots) offered(ctx context.Context, id uint64, m *pb.Message) *pb.Message {
	g := s.group
	a, err := g.node.control.ask(ctx, g, id, controlRequest{Ask: askOffer})
	if err != nil {
		return nil // it may be of an older version
	}
	theirs, err := snap.ParseManifest(a.Manifest)
	if err != nil {
		return nil
	}
	return g.drive.Delegated(m, theirs)
}

// sendThrough returns when a follower has sent its snapshot, or cannot. It asks again and again, so it notices when the
// follower is gone. Raft does not wait for that: the peer itself tells the leader that it has the snapshot.
func (s *snapshots) sendThrough(ctx context.Context, id, to uint64, m *pb.Message) error {
	g := s.group
	payload, err := transport.EncodeMessages([]*pb.Message{m})
	if err != nil {
		return err
	}
	r := controlRequest{Ask: askSend, To: to, Message: payload}
	ticker := time.NewTicker(g.node.drive.ElectionTimeout() / 2)
	defer ticker.Stop()
	for {
		a, err := g.node.control.ask(ctx, g, id, r)
		if err != nil || !a.Sending {
			return err
		}
		r = controlRequest{Ask: askSending, To: to}
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}
