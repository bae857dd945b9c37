package node

import (
	"io"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/connectraft/connect/internal/raft/lifeid"
	"github.com/connectraft/connect/snap"
	"github.com/connectraft/connect/transport"
)

// SnapshotTransfer is a snapshot on its way to this node or from it.
type SnapshotTransfer struct {
	Peer    uint64 `json:"peer"`
	Index   uint64 `json:"index"`   // of the snapshot
	Sending bool   `json:"sending"` // this node sends it
	// Done is how much of Bytes has moved. What the receiver had from an earlier attempt is among it.
	Done  int64 `json:"done_bytes"`
	Bytes int64 `json:"bytes"`
}

// snapshotsInFlight are those of a group.
type snapshotsInFlight struct {
	mu  sync.Mutex
	all []*snapshotProgress // in the order in which they have begun
}

// snapshotProgress counts the bytes of a transfer, and ends it when its group is removed: a large snapshot can be on its way for long,
// and keeps the file and the state machine of the group until then.
type snapshotProgress struct {
	SnapshotTransfer
	done    atomic.Int64
	removed *atomic.Bool // of the group
}

// check returns an error when the transfer is of no use any more.
func (m *snapshotProgress) check() error {
	if m.removed.Load() {
		return ErrGroupRemoved
	}
	return nil
}

// begin takes a transfer in until end is called. removed tells whether the group was removed.
func (t *snapshotsInFlight) begin(one SnapshotTransfer, removed *atomic.Bool) (m *snapshotProgress, end func()) {
	m = &snapshotProgress{SnapshotTransfer: one, removed: removed}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.all = append(t.all, m)
	return m, func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.all = slices.DeleteFunc(t.all, func(other *snapshotProgress) bool { return other == m })
	}
}

// list returns how far they are.
func (t *snapshotsInFlight) list() (list []SnapshotTransfer) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, m := range t.all {
		one := m.SnapshotTransfer
		one.Peer, one.Done = lifeid.Member(m.Peer), m.done.Load()
		list = append(list, one)
	}
	return list
}

// outgoing is the file that is sent.
type outgoing struct {
	*snap.File
	progress *snapshotProgress
}

func (o outgoing) Read(p []byte) (int, error) {
	if err := o.progress.check(); err != nil {
		return 0, err
	}
	n, err := o.File.Read(p)
	o.progress.done.Add(int64(n))
	return n, err
}

func (o outgoing) Seek(offset int64, whence int) (int64, error) {
	at, err := o.File.Seek(offset, whence)
	if err == nil {
		o.progress.done.Store(at)
	}
	return at, err
}

// incoming is the body that a peer sends.
type incoming struct {
	io.Reader
	progress *snapshotProgress
}

var _ snap.Resumer = incoming{}

func (i incoming) Read(p []byte) (int, error) {
	if err := i.progress.check(); err != nil {
		return 0, err
	}
	n, err := i.Reader.Read(p)
	i.progress.done.Add(int64(n))
	return n, err
}

// Resume implements snap.Resumer.
func (i incoming) Resume(have int64) (from int64, err error) {
	if r, ok := i.Reader.(transport.Resumer); ok {
		from, err = r.Resume(have)
	}
	i.progress.done.Store(from)
	return from, err
}

// removePartials removes what is here of snapshots that their groups have got past in another way: a new leader may
// have sent the entries instead.
func (n *Node) removePartials() {
	for _, id := range n.snaps.PartialGroups() {
		if g := n.Group(id); g != nil {
			n.snaps.RemovePartials(id, g.drive.Applier.Applied())
		}
	}
}
