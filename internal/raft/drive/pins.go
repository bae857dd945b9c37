package drive

import (
	"cmp"
	"errors"
	"slices"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/raft/replica"
	"github.com/connectraft/connect/snap"
)

// A peer that has taken a snapshot goes on with the log after it. The leader cuts snapshots and truncates its log all the
// time, so by then the log could begin later, and the peer would need another snapshot. Therefore a pin holds the log
// for each such peer, from the end of the snapshot, and later from the end of the peer's log, until the peer is past the
// newest snapshot.
//
// A transfer that broke goes on with the same snapshot, although there are newer ones: the peer has a part of that file and
// of no other. Its pin stays for a while, and keeps the file too.
//
// All of this is bounded: see budget. When the log of a pin is dropped its transfer still ends, because the file that is
// sent stays. Then raft finds that the log begins later, and sends the newest snapshot, which has a pin of its own. So a
// peer catches up at the latest when the log grows more slowly than snapshots are sent.

const (
	// pinnedLogFactor is how many times Options.SnapshotBytes the log of a group may have for the sake of a peer, if the
	// snapshot is not larger.
	pinnedLogFactor = 8
	// lostPinTimeouts is for how many election timeouts a pin stays after its transfer broke or its peer was lost.
	lostPinTimeouts = 30
)

// pins is what is held for peers that are brought up with a snapshot.
type pins map[uint64]pin

type pin struct {
	snapshot *pb.Snapshot
	index    uint64 // the log keeps the entries after it
	moving   bool   // the snapshot is being sent
	sent     bool   // the peer has it
	damaged  bool   // its file cannot be read
	lost     int64  // since which tick the peer is lost, or the transfer broken; 0 = neither is
	failures int    // consecutive failed transfers to the peer
	retry    int64  // the tick at which raft is told of the last failure, and sends the snapshot again; 0 = none is pending
}

// end returns the index that the snapshot reaches.
func (p *pin) end() uint64 { return p.snapshot.GetMetadata().GetIndex() }

// retention is what others than the event loop need to know of a pin.
type retention struct {
	index    uint64 // the log keeps the entries after it
	snapshot uint64 // the index of the file that is kept; 0 = none
	budget   int64  // the most bytes that the log may have for it
}

// budget returns the most bytes that the log of a group may have for the sake of a peer that gets a snapshot of size
// bytes. A log as large as the snapshot costs no more than a further snapshot would, and is what allows a large state to
// be sent while clients write.
func (o *Options) budget(size int64) int64 { return max(size, pinnedLogFactor*o.SnapshotBytes) }

// sendSnapshot sends the snapshot that m names to a peer. Within a term raft sends each peer one snapshot at a time. A transfer
// from an earlier term may still be running: its result is ignored.
//
// Raft sends a snapshot again as soon as it is told that the transfer failed. A peer with a full disk would get it hundreds of
// times a second. So from the second failure in a row on, raft is told after a growing delay, an election timeout at most.
func (d *Driver) sendSnapshot(to uint64, m *pb.Message) {
	snapshot := m.GetSnapshot()
	p := pin{snapshot: snapshot, index: snapshot.GetMetadata().GetIndex(), moving: true, failures: d.pins[to].failures}
	d.setPin(to, p)
	d.Shell.SendSnapshot(to, m, func(err error) { // raft waits for that
		d.Do(func(r *replica.Replica) {
			if d.pins[to].snapshot != snapshot { // a newer transfer to this peer has replaced the pin
				return
			}
			if err == nil {
				p.failures = 0
				d.reportSend(r, to, p, nil)
				return
			}
			p.damaged = p.end() == d.Snapshots.distrusted.Load() // that names only the last one
			pause := min(1<<min(p.failures, 10)-1, d.Node.ElectionTicks)
			p.failures++
			if pause == 0 {
				d.reportSend(r, to, p, err)
				return
			}
			p.retry = d.Node.Peers.Ticks() + int64(pause)
			d.setPin(to, p)
		})
	})
}

var errSendFailed = errors.New("the transfer of the snapshot broke")

// reportSend tells raft whether the snapshot of a pin has reached the peer.
func (d *Driver) reportSend(r *replica.Replica, to uint64, p pin, err error) {
	r.SnapshotSent(to, err)
	p.moving, p.sent, p.retry = false, err == nil, 0
	d.setPin(to, p)
	if err != nil || !d.connected(to) { // lost meanwhile
		d.noteLoss(to)
	}
}

func (d *Driver) connected(peer uint64) bool { return slices.Contains(d.Node.Network.Peers(), peer) }

// LosePeer says that something that was sent to a peer is lost. If it has started again, with an older program perhaps, it
// has to say anew that it takes commands and reads of others.
func (d *Driver) LosePeer(peer uint64) {
	d.detour.CompareAndSwap(peer, raft.None)
	if !d.Leads() && d.Leader.Load() != peer {
		return
	}
	d.Do(func(r *replica.Replica) {
		r.Unreachable(peer)
		d.noteLoss(peer)
	})
}

func (d *Driver) setPin(to uint64, p pin) {
	if d.pins == nil {
		d.pins = pins{}
	}
	d.pins[to] = p
	d.publishPins()
}

// noteLoss notes that the peer of a pin is lost, or the transfer broken. If that lasts the pin goes.
func (d *Driver) noteLoss(peer uint64) {
	if p, ok := d.pins[peer]; ok && !p.moving && p.lost == 0 {
		p.lost = max(1, d.Node.Peers.Ticks())
		d.setPin(peer, p)
	}
}

// tickPins moves pins on with the logs of their peers. It lets go of those whose peers are past the newest snapshot or lost
// for too long, and of all when this replica does not lead.
func (d *Driver) tickPins() {
	moved, gone := false, false
	for to, p := range d.pins {
		if p.moving {
			if p.retry != 0 && d.Node.Peers.Ticks() >= p.retry {
				d.reportSend(d.core, to, p, errSendFailed)
			}
			continue
		}
		reached, follows := d.core.Reached(to)
		enough := max(p.end(), d.Snapshots.index(), d.Snapshots.oldest.Load())
		patience := int64(lostPinTimeouts * d.Node.ElectionTicks)
		switch {
		case !follows, reached >= enough,
			p.lost != 0 && d.Node.Peers.Ticks()-p.lost > patience:
			delete(d.pins, to)
			gone = true
		case reached > p.index:
			p.index, p.sent = reached, true
			if d.connected(to) { // else the acknowledgement is from before the loss
				p.lost = 0
			}
			d.pins[to] = p
			moved = true
		}
	}
	if moved || gone {
		d.publishPins()
	}
	if gone {
		d.removeUnneeded()
	}
}

// publishPins tells the other stages what is held, the lowest index first.
func (d *Driver) publishPins() {
	var all []retention
	for _, p := range d.pins {
		h := retention{index: p.index}
		if !p.sent {
			h.snapshot = p.end()
		}
		m, _ := snap.ParseManifest(p.snapshot.GetData()) // else it has no size
		h.budget = d.Node.budget(m.Size)
		all = append(all, h)
	}
	slices.SortFunc(all, func(a, b retention) int { return cmp.Compare(a.index, b.index) })
	d.Snapshots.pinned.Store(&all)
}

// resumableSnapshot returns a snapshot whose transfer broke, if the peer can still go on after it; else nil.
func (d *Driver) resumableSnapshot() *pb.Snapshot {
	var found *pb.Snapshot
	s, now := &d.Snapshots, d.conf.Load()
	for _, p := range d.pins {
		meta := p.snapshot.GetMetadata()
		if !p.moving && !p.sent && !p.damaged && !s.stale.Load() && p.end() != s.distrusted.Load() &&
			p.end()+1 >= d.Wal().FirstIndex() && covers(meta.GetConfState(), now) &&
			(found == nil || p.end() < found.GetMetadata().GetIndex()) {
			found = p.snapshot
		}
	}
	return found
}

// removeUnneeded removes the snapshots, and the part of the log, that neither this node needs nor a peer that is brought up.
func (g *Group) removeUnneeded() {
	s := &g.Snapshots
	oldest := s.oldest.Load()
	if oldest == 0 {
		return // too few snapshots
	}
	upTo, files := oldest, []uint64(nil)
	for _, h := range g.retentions(oldest) {
		upTo = min(upTo, h.index)
		if h.snapshot != 0 {
			files = append(files, h.snapshot)
		}
	}
	if newest := s.index(); g.State != nil && newest < upTo {
		s.stale.Store(true) // the log does not go on after the newest one
	} else {
		files = append(files, newest) // a state on disk may be far ahead of it
	}
	g.Shell.Beside(func() {
		if err := s.Store.RemoveBefore(oldest, files...); err != nil {
			g.Log.Warn("old snapshots not removed", "before", oldest, "err", err)
		}
	})
	g.truncate(upTo)
}

// retentions returns what the log is kept for, within the budget. When the log is too large, only those that need its oldest
// entries are dropped: that may free enough.
func (g *Group) retentions(oldest uint64) []retention {
	all := g.readerRetentions()
	if published := g.Snapshots.pinned.Load(); published != nil {
		all = append(all, *published...)
	}
	first := g.Wal().FirstIndex()
	all = slices.DeleteFunc(all, func(h retention) bool { return h.index+1 < first })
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
