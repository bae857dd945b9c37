package node

import (
	"fmt"
	"sync/atomic"

	"github.com/connectraft/connect/internal/raft/lifeid"
	"github.com/connectraft/connect/snap"
)

// loading is a snapshot on its way into the state machine.
type loading struct {
	*snap.Reader
	snapshots *snapshots
	index     uint64
	size      int64 // of the file, which is a little more than is read of it
	read      atomic.Int64
}

// Read counts what is read. It ends with ErrClosed when the node closes: stopping a node does not wait until it has
// recovered.
func (l *loading) Read(p []byte) (int, error) {
	if l.snapshots.group.node.drive.Closing.Load() {
		return 0, ErrClosed
	}
	n, err := l.Reader.Read(p)
	l.read.Add(int64(n))
	return n, err
}

// Close ends the loading.
func (l *loading) Close() error {
	l.snapshots.loading.Store(nil)
	return l.Reader.Close()
}

// unstored is a snapshot that a peer has sent and that could not be made durable.
type unstored struct {
	from, index uint64
	err         error
}

// noteStored notes how the last snapshot from a peer has ended.
func (s *snapshots) noteStored(from, index uint64, err error) {
	if err == nil {
		s.unstored.Store(nil)
		return
	}
	s.unstored.Store(&unstored{from, index, err})
}

// waitsFor says why a snapshot keeps the group from serving, nil if none does. One that could not be stored
// is of no interest any more once the log has got past it in another way.
func (s *snapshots) waitsFor() error {
	if l := s.loading.Load(); l != nil {
		return fmt.Errorf("restoring the snapshot at index %d: %d of about %d MiB", l.index, l.read.Load()>>20,
			l.size>>20)
	}
	if u := s.unstored.Load(); u != nil && s.group.drive.Applier.Applied() < u.index {
		return fmt.Errorf("catching up needs the snapshot at index %d, and what node %d has sent could not "+
			"be stored: %w", u.index, lifeid.Member(u.from), u.err)
	}
	return nil
}
