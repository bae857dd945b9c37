package drive

import (
	"cmp"
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/snap"
)

// A peer that has restored a snapshot continues with the log after it. The leader keeps taking snapshots and truncating its
// log, so by then those entries could be gone, and the peer would need another snapshot. Therefore the leader has a pin for
// each such peer. The pin keeps the entries after the snapshot, and later those after the end of the peer's log, until the peer
// is past the newest snapshot.
//
// After a failed send the leader offers the same snapshot again, even if there are newer ones, because the peer has a part of
// that file. The pin stays for a while then, and keeps the file too.
//
// The log that pins keep is bounded: see budget. A send that is over its budget still completes, because the file stays until
// it is sent. Raft then finds that the log begins later and sends the newest snapshot, under a new pin. So a peer catches up
// at the latest when the log grows more slowly than snapshots are sent.

const (
	// pinnedLogFactor is how many times Options.SnapshotBytes the log of a group may hold for a pin, unless the snapshot is
	// larger.
	pinnedLogFactor = 8
	// lostPinTimeouts is for how many election timeouts a pin stays after its send has failed or its peer was lost.
	lostPinTimeouts = 30
)

// pins has the pin of each peer that catches up from a snapshot. Only the event loop uses it.
type pins map[uint64]pin

type pin struct {
	state    pinState
	deadline int64 // a tick; its meaning depends on state
	snapshot *pb.Snapshot
	index    uint64 // the log keeps the entries after it
	corrupt  bool   // the file of the snapshot cannot be read
	failures int    // consecutive failed sends to the peer
}

// pinState says how far a peer is with its snapshot. The usual way is pinSending, then pinCatchingUp.
type pinState uint8

const (
	// pinSending: the snapshot is being sent, and raft waits for the result.
	pinSending pinState = iota
	// pinCatchingUp: the peer has the snapshot and is sent the entries after it. The pin no longer keeps the file.
	pinCatchingUp
	// pinBackoff: the send has failed, and not for the first time. Raft is told at the deadline, which leads to pinSendFailed.
	pinBackoff
	// pinSendFailed: raft knows that the send has failed. The next send uses the same snapshot if it can. The pin expires after
	// the deadline.
	pinSendFailed
	// pinPeerLost: the peer has the snapshot, and the connection to it was lost. The pin expires after the deadline, unless the
	// peer is back and acknowledges more entries.
	pinPeerLost
)

// snapshotIndex returns the index that the snapshot reaches.
func (p *pin) snapshotIndex() uint64 { return p.snapshot.GetMetadata().GetIndex() }

// retention is a request to keep a part of the log, for a pin or a log reader. Other goroutines than the event loop see pins in
// this form.
type retention struct {
	index    uint64 // the log keeps the entries after it
	snapshot uint64 // the index of the snapshot whose file is kept too; 0 = none
	budget   int64  // the request is ignored while the log has more bytes than this
	active   bool   // it is for a peer that is catching up now
}

// retentionBudget returns how many bytes the log of a group may hold for a peer that is sent a snapshot of size bytes. A log as large
// as the snapshot costs no more than another snapshot would, and lets a large state be sent while clients write.
func (o *Options) retentionBudget(size int64) int64 {
	return max(size, pinnedLogFactor*o.SnapshotBytes)
}

func (d *Driver) connected(peer uint64) bool { return slices.Contains(d.Node.Network.Peers(), peer) }

func (d *Driver) setPin(to uint64, p pin) {
	if d.pins == nil {
		d.pins = pins{}
	}
	d.pins[to] = p
	d.publishPins()
}

// pinExpiry returns the deadline of a pin whose send fails, or whose peer is lost, now.
func (d *Driver) pinExpiry() int64 {
	return d.Node.Peers.Ticks() + int64(lostPinTimeouts*d.Node.ElectionTicks)
}

// markPeerLost starts the expiry of the pin of a peer that was catching up. During a send, the result of the send decides.
func (d *Driver) markPeerLost(peer uint64) {
	if p, ok := d.pins[peer]; ok && p.state == pinCatchingUp {
		p.state, p.deadline = pinPeerLost, d.pinExpiry()
		d.setPin(peer, p)
	}
}

// tickPins runs in each tick. It advances each pin with the log of its peer. It removes a pin that has expired or whose peer is
// past the newest snapshot, and all pins when this replica does not lead. A pin stays while raft waits for the result of its send.
func (d *Driver) tickPins() {
	advanced, removed := false, false
	now := d.Node.Peers.Ticks()
	for to, p := range d.pins {
		if p.state == pinBackoff && now >= p.deadline {
			d.reportSend(d.core, to, p, errSendFailed)
		}
		if p.state == pinSending || p.state == pinBackoff {
			continue
		}
		reached, follows := d.core.Reached(to)
		enough := max(p.snapshotIndex(), d.Snapshots.index(), d.Snapshots.oldest.Load())
		switch {
		case !follows, reached >= enough, p.state != pinCatchingUp && now > p.deadline:
			delete(d.pins, to)
			removed = true
		case reached > p.index:
			p.index = reached
			if d.connected(to) {
				p.state = pinCatchingUp
			} else if p.state == pinSendFailed { // the acknowledgement is from before the loss, so the deadline stays
				p.state = pinPeerLost
			}
			d.pins[to] = p
			advanced = true
		}
	}
	if advanced || removed {
		d.publishPins()
	}
	if removed {
		d.compact()
	}
}

// publishPins makes the pins visible to other goroutines, the lowest index first.
func (d *Driver) publishPins() {
	var all []retention
	for _, p := range d.pins {
		h := retention{index: p.index, active: p.state == pinSending || p.state == pinCatchingUp}
		if p.state != pinCatchingUp && p.state != pinPeerLost {
			h.snapshot = p.snapshotIndex()
		}
		m, _ := snap.ParseManifest(p.snapshot.GetData()) // after an error the size is 0
		h.budget = d.Node.retentionBudget(m.Size)
		all = append(all, h)
	}
	slices.SortFunc(all, func(a, b retention) int { return cmp.Compare(a.index, b.index) })
	d.Snapshots.pinned.Store(&all)
}

// retentions returns the requests of pins and log readers that can be met. When the log is over its budget, only the requests
// for the oldest entries are left out: that may free enough.
func (g *Group) retentions(oldest uint64) []retention {
	all := g.readerRetentions()
	if published := g.Snapshots.pinned.Load(); published != nil {
		all = append(all, *published...)
	}
	first, level := g.Wal().FirstIndex(), g.Node.Disk.Shortage()
	all = slices.DeleteFunc(all, func(h retention) bool {
		return h.index+1 < first || level == NoCommands || level == OnlySmall && !h.active
	})
	slices.SortFunc(all, func(a, b retention) int { return cmp.Compare(a.index, b.index) })
	if len(all) == 0 || all[0].index >= oldest {
		return all
	}
	budget := int64(0)
	lowest := all[0].index
	for _, h := range all {
		if h.index == lowest {
			budget = max(budget, h.budget)
		}
	}
	if size := g.Wal().Bytes(); size > budget {
		g.Log.Info("log over budget: no longer kept for the peer or backup that lags most", "index", lowest, "bytes", size,
			"budget", budget)
		return slices.DeleteFunc(all, func(h retention) bool { return h.index == lowest })
	}
	return all
}
