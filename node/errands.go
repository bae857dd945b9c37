package node

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/raft/drive"
	"github.com/connectraft/connect/snap"
	"github.com/connectraft/connect/transport"
)

// errands are the snapshots that this node sends for the leader of a group, by receiver.
type errands struct {
	mu  sync.Mutex
	all map[uint64]*errand
}

// errand is one of them. It stays until the next one to the same peer, because the leader asks how it has ended.
type errand struct {
	ended bool
	err   error // with which it has, once ended is true
}

const (
	// errandTimeouts is for how many election timeouts a transfer that broke waits for its receiver.
	errandTimeouts = 30
	// errandTries is after how many attempts in a row without progress a transfer is given up: the disk may not read the
	// file, or the receiver may be of a release that takes snapshots from its leader alone.
	errandTries = 10
)

// serve answers what a leader asks about such snapshots: see delegate.go.
func (e *errands) serve(g *Group, r controlRequest) (controlAnswer, error) {
	switch r.Ask {
	case askOffer:
		m := g.drive.Offer()
		if m == nil {
			return controlAnswer{}, nil
		}
		manifest, err := m.AppendBinary(nil)
		return controlAnswer{Manifest: manifest}, err
	case askSend:
		if err := e.begin(g, r.To, r.Message); err != nil {
			return controlAnswer{}, err
		}
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	one := e.all[r.To]
	if one == nil {
		return controlAnswer{}, errors.New("node: no snapshot was to be sent there")
	}
	return controlAnswer{Sending: !one.ended}, one.err
}

// begin sends the snapshot that the leader's message names. Two at a time to one peer are the leader's mistake.
func (e *errands) begin(g *Group, to uint64, payload []byte) error {
	messages, err := transport.DecodeMessages(payload, controlBytesMax)
	if err != nil {
		return fmt.Errorf("%w: the message of a snapshot: %w", drive.ErrFrame, err)
	}
	if len(messages) != 1 {
		return fmt.Errorf("%w: %d messages for a snapshot, want one", drive.ErrFrame, len(messages))
	}
	m := messages[0]
	file, err := g.snapshots.open(m)
	if err != nil {
		return err
	}
	one := &errand{}
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.all == nil {
		e.all = map[uint64]*errand{}
	}
	e.all[to] = one
	g.node.background.Go(func() {
		err := errors.Join(g.snapshots.run(to, m, file), file.Close())
		e.mu.Lock()
		defer e.mu.Unlock()
		one.ended, one.err = true, err
	})
	return nil
}

// run streams a file until the peer has it. After a break it goes on with the same file when the peer is back, because the
// leader would send another one.
func (s *snapshots) run(to uint64, m *pb.Message, file *snap.File) error {
	g, begin := s.group, time.Now()
	index, furthest, tries := file.Manifest().Index, int64(0), 0
	for {
		if _, err := file.Seek(0, io.SeekStart); err != nil {
			return err
		}
		err := s.streamFile(g.node.ctx, to, m, file)
		if err == nil {
			g.log.Info("snapshot sent for the leader", "to", to, "index", index, "took", time.Since(begin))
			g.emit(Event{Kind: SnapshotSent, Peer: to, Index: index, Took: time.Since(begin)})
			return nil
		}
		g.log.Warn("snapshot not sent for the leader", "to", to, "index", index, "err", err)
		tries++
		if at, _ := file.Seek(0, io.SeekCurrent); at > furthest {
			furthest, tries = at, 0
		}
		if errors.Is(err, transport.ErrSnapshotRefused) || tries == errandTries || !s.awaitReceiver(to, m) {
			g.emit(Event{Kind: SnapshotFailed, Peer: to, Index: index, Detail: "not sent: " + err.Error()})
			return err
		}
	}
}

// awaitReceiver waits until a peer is connected, at least for a tick. It reports false when that takes too long, or the
// leader that m is of does not lead any more.
func (s *snapshots) awaitReceiver(to uint64, m *pb.Message) bool {
	n := s.group.node
	ctx, cancel := context.WithTimeout(n.ctx, errandTimeouts*n.drive.ElectionTimeout())
	defer cancel()
	ticker := time.NewTicker(n.options.Tick)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return false
		}
		switch {
		case s.group.leader() != m.GetFrom() || s.group.drive.Term.Load() != m.GetTerm():
			return false
		case slices.Contains(n.transport.Peers(), to):
			return true
		}
	}
}
