// Package diskspace keeps a node from filling its own disk.
//
// A node can compact its log only after a snapshot, and can remove a snapshot only after writing the next one. Its state must
// therefore never outgrow the space for one more snapshot, or deleting data would no longer free anything.
//
// The [Manager] measures the disk, derives a shortage level and an allowance for new commands (plan.go), and publishes both in
// drive.Disk, where the write path checks them. While space is low it also removes old snapshots and takes new ones early
// (reclaim.go). A [Group] estimates the disk usage of one Raft group.
package diskspace

import (
	"context"
	"io/fs"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/connectraft/connect/internal/engine/raft/drive"
	"github.com/connectraft/connect/internal/system/async"
	"github.com/connectraft/connect/internal/system/datadir"
	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/internal/system/vfs"
	"github.com/connectraft/connect/wal"
)

// measureInterval is how often the disk is measured while little is written: see usage.measureAfter.
const measureInterval = time.Second

// tightPeriod is how long a WAL volume remains tight after compaction has relieved it, unless it gains space. Under load, the
// warning would otherwise end at every snapshot.
const tightPeriod = 10 * time.Minute

// Options describes the storage of a node.
type Options struct {
	// WALDir, SnapDir and StateDir may be on different file systems.
	WALDir, SnapDir, StateDir string
	// SegmentBytes is the size of a WAL segment.
	SegmentBytes int64
	// SpaceOf is vfs.SpaceOf, except in tests.
	SpaceOf func(dir string) (vfs.Space, bool)
	// EachGroup visits the running groups.
	EachGroup func(visit func(*Group))
}

// Manager manages the disk space of one node. It is safe for concurrent use. Monitor and Reclaim need a goroutine each, because
// measurements must continue during a snapshot, which may take minutes.
type Manager struct {
	options                  Options
	node                     *drive.Node
	wakeMonitor, wakeReclaim chan struct{}
	// written is the sum of RecordWrite since startup. The disk is measured when it exceeds measureAt.
	written, measureAt atomic.Int64
	// last is the latest measurement, of the WAL's own volume if that needs snapshots and there is no shortage.
	// Invariant: it is set before wakeReclaim is signaled.
	last atomic.Pointer[usage]

	mu        sync.Mutex // held during a measurement
	plan      plan
	statePlan plan  // for StateDir, if it has its own file system
	previous  usage // the last periodic measurement
	// tightLog is the size of the log when its own volume was last tight, which was at tightAt.
	tightLog int64
	tightAt  time.Time
}

// New measures the disk and sets the initial allowance. The node's WAL must be open.
func New(n *drive.Node, o Options) *Manager {
	m := &Manager{options: o, node: n, wakeMonitor: make(chan struct{}, 1), wakeReclaim: make(chan struct{}, 1)}
	// No group has started yet. Until the first check, assume that all files are one snapshot.
	u := m.measure(m.options.SnapDir)
	u.newest, u.largest = u.files, u.files
	n.Disk.Limit.Set(max(1, m.plan.allowance(&u)), 0)
	return m
}

// Monitor measures the disk until ctx is done.
func (m *Manager) Monitor(ctx context.Context) {
	ticker := time.NewTicker(measureInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
			m.check(true)
		case <-m.wakeMonitor:
			m.check(false)
		case <-ctx.Done():
			return
		}
	}
}

// RecordAppend counts the bytes of a WAL append. The log writer calls it.
func (m *Manager) RecordAppend(updates []wal.Update) {
	bytes := 0
	for i := range updates {
		for _, e := range updates[i].Entries {
			bytes += len(e.GetData())
		}
	}
	m.RecordWrite(bytes)
}

// RecordWrite counts bytes that were added to the log or to an on-disk state, and starts a measurement if one is due.
func (m *Manager) RecordWrite(bytes int) {
	if m.written.Add(int64(bytes)) > m.measureAt.Load() {
		async.Signal(m.wakeMonitor)
	}
}

// check measures the disk, and publishes the shortage level and the allowance.
func (m *Manager) check(isPeriodic bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	n := m.node
	finished := n.Disk.Limit.Finished() // read first: the measurement may miss commands that finish later
	u := m.measure(m.options.SnapDir)
	// The blocks of a large file are freed some time after it is unlinked. Count them as reusable for one interval.
	removed := m.previous.files - u.files
	missing := min(removed, removed+m.previous.free-u.free)
	if isPeriodic {
		m.previous = u
	}
	u.files += max(0, missing)
	level := m.plan.shortage(&u)
	exempt := m.plan.exemptAllowance(&u)
	n.Disk.Limit.Set(finished+m.plan.allowance(&u), finished+exempt)
	isExhausted := level == drive.NoCommands && exempt == 0
	level = max(level, m.stateShortage())
	volume, urgent := m.checkWALVolume(), &u
	if level == drive.NoShortage && volume.needsSnapshots() {
		urgent = &volume
	}
	n.Disk.Reserved.Store(u.isReserved())
	n.Disk.SmallLogBytes.Store(urgent.smallLogBytes(isExhausted))
	if was := n.Disk.Exhausted.Swap(isExhausted); was != isExhausted {
		n.Logger.Warn("disk reserve for timers, effect results and deletes changed", "exhausted", isExhausted, "free", u.free)
	}
	m.last.Store(urgent)
	m.measureAt.Store(m.written.Load() + min(u.measureAfter(), volume.measureAfter()))
	private.Of(n.WAL()).SaveSpace(level >= drive.Tight)
	if before := n.Disk.Shortage(); level != before {
		n.Disk.SetShortage(level)
		if level > drive.Tight || before > drive.Tight {
			n.Logger.Warn("disk space level changed", "shortage", LevelName(level), "free", u.free, "room", u.headroom())
			if !n.Failed.Load() {
				n.SendHeartbeat(n.Network.Peers()...) // leaders apply the level of their quorum
			}
		}
	}
	if level >= drive.Tight || volume.needsSnapshots() {
		async.Signal(m.wakeReclaim)
	}
}

// checkWALVolume measures the WAL's own file system, if it has one, and sets drive.Disk.WALVolumeTight. That file system does not
// affect the shortage level: compaction needs no space on it, and removing the older snapshot would free none.
func (m *Manager) checkWALVolume() usage {
	u := usage{free: unlimited}
	if o := &m.options; !m.isSameDevice(o.WALDir, o.SnapDir) {
		u = m.measure(o.WALDir)
		stats := m.node.WAL().Stats()
		u.files = stats.DiskBytes // if WALDir is the mount point, it also contains the volume's other files
		// The node keeps the log before its newest snapshot, and its spare segments. The latter are space that the log can use.
		u.live, u.covered = u.live+u.covered, 0
		u.excess = max(0, int64(stats.Segments+1-logSegmentsMin)*u.segment-u.live)
	}

	recent := u
	if u.isTight() {
		m.tightLog, m.tightAt = u.live, time.Now()
	} else if time.Since(m.tightAt) < tightPeriod {
		recent.live = m.tightLog
	}
	m.node.Disk.WALVolumeTight.Store(recent.isTight())
	return u
}

// stateShortage returns the shortage of the on-disk states that measure does not see: a commit has found no space, or the states are
// filling a file system of their own.
func (m *Manager) stateShortage() (level drive.Shortage) {
	o := &m.options
	disk, isKnown := o.SpaceOf(o.StateDir)
	u := usage{free: disk.Free, total: disk.Total}
	o.EachGroup(func(g *Group) {
		if g.drive.DiskState == nil || g.drive.Failure() != nil {
			return
		}
		g.addStateTo(&u)
		if g.drive.Applier.RejectsCommands() {
			level = drive.NoCommands
		} else if g.drive.StateLacksSpace() {
			level = max(level, drive.OnlySmall)
		}
	})
	if snapshots, _ := o.SpaceOf(o.SnapDir); !isKnown || snapshots.Device == disk.Device {
		return level
	}
	if u.free < sharedFree {
		u.states = DirSize(o.StateDir)
	}
	if own := m.statePlan.shortage(&u); own > drive.Tight {
		return max(level, own)
	}
	return level
}

// ReleaseReserve resets the plan, so that commands may use half of the remaining headroom.
func (m *Manager) ReleaseReserve() {
	m.mu.Lock()
	m.plan, m.statePlan = plan{isReleased: true}, plan{isReleased: true}
	m.mu.Unlock()
	m.check(false)
}

// LevelName returns the name of a shortage level in logs and in the status.
func LevelName(s drive.Shortage) string { return levelNames[s] }

var levelNames = [...]string{"ample", "tight", "only_small", "no_commands"}

// unlimited is the assumed free space of a file system that does not report it. Only a full WAL reveals a shortage there.
const unlimited = 1 << 60

// measure measures the file system of dir.
func (m *Manager) measure(dir string) usage {
	o := &m.options
	u := usage{free: unlimited, logFull: m.node.WAL().Full()}
	disk, ok := o.SpaceOf(dir)
	if !ok {
		return u
	}
	u.free, u.total, u.segment = disk.Free, disk.Total, o.SegmentBytes
	o.EachGroup(func(g *Group) { g.addTo(&u) })
	if !u.isTight() && u.reserve() == reserveMax {
		return u // the free space suffices regardless of the file sizes
	}
	if m.isSameDevice(dir, o.SnapDir) {
		u.files = DirSize(o.SnapDir)
	} else {
		u.newest, u.largest, u.growth = 0, 0, 0
	}
	if m.isSameDevice(dir, o.WALDir) {
		segments := max(0, DirSize(o.WALDir)-u.segment) // without the ballast
		u.files, u.excess = u.files+segments, max(0, segments-u.live-u.covered-logSegmentsMin*u.segment)
	} else {
		u.live, u.covered, u.segment = 0, 0, 0
	}
	if m.isSameDevice(dir, o.StateDir) {
		u.states = DirSize(o.StateDir)
	} else {
		u.reusable, u.hasMaps = 0, false
	}
	return u
}

// isSameDevice reports whether two directories are on one file system. It is true on systems that do not report devices.
func (m *Manager) isSameDevice(a, b string) bool {
	first, _ := m.options.SpaceOf(a)
	second, _ := m.options.SpaceOf(b)
	return first.Device == second.Device
}

// DirSize returns the total size of the files under dir, which may be a symbolic link. It skips datadir.Retired and unreadable
// files.
func DirSize(dir string) (size int64) {
	root := dir + string(filepath.Separator)
	_ = filepath.WalkDir(root, func(path string, e fs.DirEntry, err error) error {
		switch {
		case err != nil:
		case e.IsDir() && e.Name() == datadir.Retired && path != root:
			return fs.SkipDir
		case e.Type().IsRegular():
			if info, err := e.Info(); err == nil {
				size += info.Size()
			}
		}
		return nil
	})
	return size
}
