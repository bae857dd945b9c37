package drive

import (
	"cmp"
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/snap"
)

// A follower that installs a snapshot needs the entries after it. If the leader compacted them during the transfer, the follower
// would need another snapshot. So the leader holds a pin for each such follower, which holds back log compaction. The pin starts at
// the snapshot's index, advances with the follower's match index, and is released when the follower reaches the newest snapshot.
//
// After a failed transfer, the pin also retains the snapshot file for a limited time, so that the transfer can be resumed.
//
// retentionBudget limits the size of the pinned log. If the limit is exceeded, the log is compacted, but the transfer still
// completes. Raft then sends the newest snapshot under a new pin. A follower therefore catches up provided that snapshots transfer
// faster than the log grows.

const (
	// pinnedLogFactor limits the pinned log, as a multiple of Options.SnapshotBytes; see retentionBudget.
	pinnedLogFactor = 8
	// lostPinTimeouts is the number of election timeouts after which a pin expires if its transfer failed or its peer
	// disconnected.
	lostPinTimeouts = 30
)

// pins maps each follower that is catching up from a snapshot to its pin. Only the event loop uses it.
type pins map[uint64]pin

// pin holds back compaction for one follower.
//
// Invariant: a pin is not removed while raft is waiting for the result of its transfer (pinSending, pinBackoff).
type pin struct {
	state    pinState
	deadline int64 // a tick; its meaning depends on state
	snapshot *pb.Snapshot
	// index is the highest index that may be compacted.
	index uint64
	// corrupt is true if the snapshot file cannot be read.
	corrupt bool
	// failures counts consecutive failed transfers to the follower.
	failures int
	// retriesFile is true if the only failure so far was an interrupted transfer of the state file.
	retriesFile bool
	// isRequested is true if the follower requested the snapshot before it started raft (repair.go), so raft is unaware of it.
	isRequested bool
}

// pinState is the progress of a snapshot transfer. The normal sequence is pinSending, pinCatchingUp.
type pinState uint8

const (
	// pinSending means that the transfer is in progress.
	pinSending pinState = iota
	// pinCatchingUp means that the peer has the snapshot and is receiving the entries after it. The file is no longer
	// retained.
	pinCatchingUp
	// pinBackoff means that the transfer has failed repeatedly. At the deadline the failure is reported to raft, and the state
	// becomes pinSendFailed.
	pinBackoff
	// pinSendFailed means that the failure was reported to raft. The next transfer reuses the snapshot if possible. The pin
	// expires at the deadline.
	pinSendFailed
	// pinPeerLost means that the peer disconnected after it received the snapshot. The pin expires at the deadline, unless the
	// peer reconnects and acknowledges more entries.
	pinPeerLost
)

// snapshotIndex returns the index of the pinned snapshot.
func (p *pin) snapshotIndex() uint64 { return p.snapshot.GetMetadata().GetIndex() }

// retention is a request to retain part of the log, for a follower or a backup. Pins are published to other goroutines in
// this form.
type retention struct {
	// index is the highest index that may be compacted.
	index uint64
	// snapshot is the index of a snapshot file to retain, or 0.
	snapshot uint64
	// budget is the log size in bytes above which the request is ignored.
	budget int64
	// active is true for a follower that is currently receiving a snapshot or catching up.
	active bool
}

// retentionBudget returns how many bytes of log may be retained for a follower that receives a snapshot of the given size.
// The limit grows with the snapshot, so that a large state can be transferred under write load.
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

// pinExpiry returns the deadline for a pin that starts to expire now.
func (d *Driver) pinExpiry() int64 {
	return d.Node.Peers.Ticks() + int64(lostPinTimeouts*d.Node.ElectionTicks)
}

// markPeerLost starts the expiry of a disconnected peer's pin. If a transfer is in progress, reportSend does that instead.
func (d *Driver) markPeerLost(peer uint64) {
	if p, ok := d.pins[peer]; ok && p.state == pinCatchingUp {
		p.state, p.deadline = pinPeerLost, d.pinExpiry()
		d.setPin(peer, p)
	}
}

// tickPins advances each pin to its follower's match index. It releases a pin when the follower has caught up, the pin has
// expired, or this node is no longer the follower's leader.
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
		match, isFollower := d.core.MatchIndex(to)
		caughtUp := match >= max(p.snapshotIndex(), d.Snapshots.index(), d.Snapshots.compactUpTo.Load())
		expired := p.state != pinCatchingUp && now > p.deadline
		switch {
		case caughtUp, expired, !isFollower:
			delete(d.pins, to)
			removed = true
		case match > p.index:
			p.index = match
			if d.connected(to) {
				p.state = pinCatchingUp
			} else if p.state == pinSendFailed { // the acknowledgement predates the disconnect, so keep the deadline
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
		d.Snapshots.compact()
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

// retentions returns the retention requests that can be honored. If the log exceeds its budget, only the requests with the
// lowest index are dropped, because that may free enough space.
func (s *Snapshots) retentions(oldest uint64) []retention {
	all := s.readerRetentions()
	if published := s.pinned.Load(); published != nil {
		all = append(all, *published...)
	}
	first, level := s.group.RaftLog().FirstIndex(), s.group.Node.Disk.Shortage()
	all = slices.DeleteFunc(all, func(h retention) bool {
		alreadyCompacted := h.index+1 < first
		idleOnLowDisk := level == OnlySmall && !h.active
		return alreadyCompacted || idleOnLowDisk || level == NoCommands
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
	if size := s.group.RaftLog().Bytes(); size > budget {
		s.group.Logger.Info("log retention limit exceeded; no longer retaining entries for the slowest follower or backup",
			"index", lowest, "bytes", size, "budget", budget)
		return slices.DeleteFunc(all, func(h retention) bool { return h.index == lowest })
	}
	return all
}
