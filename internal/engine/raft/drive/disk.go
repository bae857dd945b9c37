package drive

import (
	"sync/atomic"
	"time"
)

// Disk is the health of the disk that holds the WAL.
type Disk struct {
	// Stalled says that an fsync has not returned within Options.SyncTimeout. Such a sync reports no error, so without this flag a
	// leader would keep sending heartbeats while no write can complete.
	Stalled atomic.Bool
	// full says that the disk has no space for the next segment of the log. It is updated once a tick, not for every command:
	// the rest of the current segment has space for that long.
	full            atomic.Bool
	waitingForSpace atomic.Bool // an append waits for space; the log writer sets it
	wasRejecting    bool        // RejectsWrites as of the last tick; only the first event loop uses it

	// MayFree reports whether a command usually frees space, such as a delete or an effect's result. Such a command is accepted at any
	// Shortage, until Exhausted is set. After that, only local commands for which IsEssential returns true are. Both may be nil.
	MayFree, IsEssential func(command []byte) bool
	// SmallLogBytes is the size below which compacting the log of a group would not relieve a shortage.
	SmallLogBytes atomic.Int64
	// Reserved is set while only the reserve is left, even if a release or a restart lets commands use a part of it.
	Reserved atomic.Bool
	// WALVolumeTight is set while the WAL has its own file system, and that is low on space. It does not raise the Shortage.
	WALVolumeTight atomic.Bool

	// Exhausted and Limit are set together with the Shortage.
	Exhausted               atomic.Bool
	Limit                   SpaceLimit
	shortage                atomic.Int32 // a Shortage
	bytesReceivedSinceWrite atomic.Int64 // bytes of entries from leaders since the log writer last finished a write

	// syncing is for how long the current fsync had run at the last tick, and slowest is its recent maximum; both in ns.
	syncing, slowest atomic.Int64
	slowUntil        int64 // the tick at which slowest is forgotten; only the first event loop uses it
}

// RejectsWrites reports whether the leaders on this node reject commands, or the large ones, for lack of space.
func (d *Disk) RejectsWrites() bool { return d.LogIsFull() || d.Shortage() >= OnlySmall }

// LogIsFull reports whether the WAL has no space for appends.
func (d *Disk) LogIsFull() bool { return d.full.Load() || d.waitingForSpace.Load() }

// Full reports whether the log has no space for its next segment, as of the last tick.
func (d *Disk) Full() bool { return d.full.Load() }

// IsWaitingForSpace reports whether an append waits for space.
func (d *Disk) IsWaitingForSpace() bool { return d.waitingForSpace.Load() }

// SetWaitingForSpace records whether an append waits for space.
func (n *Node) SetWaitingForSpace(stopped bool) { n.Disk.waitingForSpace.Store(stopped) }

// recordSync records for how long the current fsync has run. The slowest fsync is remembered until no fsync has taken half as long
// for memory ticks, so that a slow disk does not look fast at the beginning of each fsync.
func (d *Disk) recordSync(syncing, now, memory int64) {
	d.syncing.Store(syncing)
	slowest := d.slowest.Load()
	if now >= d.slowUntil {
		slowest = 0
	}
	if 2*syncing >= slowest {
		d.slowest.Store(max(slowest, syncing))
		d.slowUntil = now + memory
	}
}

// watchDisk records whether the disk has space, and whether it hangs.
func (n *Node) watchDisk(full bool, syncing time.Duration) {
	d := &n.Disk
	d.full.Store(full)
	if refused := d.RejectsWrites(); refused != d.wasRejecting {
		d.wasRejecting = refused
		if refused {
			n.Logger.Error("disk full: rejecting new commands until space is freed")
			n.Process.Emit(Notification{Kind: DiskFull})
			n.wake((*Group).IsLeader, n.ID())
		} else {
			n.Logger.Info("disk space recovered; accepting commands again")
			n.Process.Emit(Notification{Kind: DiskSpaceRecovered})
		}
	}
	d.recordSync(int64(syncing), n.Peers.Ticks(), n.forwardTimeoutTicks())
	hangs := syncing > n.SyncTimeout
	switch was := d.Stalled.Swap(hangs); {
	case hangs && !was:
		n.Logger.Error("disk stalled: WAL fsync exceeded the timeout", "for", syncing, "limit", n.SyncTimeout)
		n.Process.Emit(Notification{Kind: DiskHung, Took: syncing})
		n.wake((*Group).IsLeader, n.ID())
	case !hangs && was:
		n.Logger.Info("disk stall resolved")
		n.Process.Emit(Notification{Kind: DiskResumed})
	}
}
