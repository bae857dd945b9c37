package node

import (
	"io/fs"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/connectraft/connect/internal/raft/drive"
	"github.com/connectraft/connect/wal"
)

// spaceInterval is how often the disk is measured while little is written: see usage.measureAfter.
const spaceInterval = time.Second

// spaceKeeper keeps a node from filling its own disk. One goroutine measures the disk and sets the level of shortage
// (spaceplan.go), and another frees space (spacerelief.go). Commands are checked against the level, and against the
// allowance that lasts until the next measurement (drive.SpaceLimit).
type spaceKeeper struct {
	node *Node
	wake chan struct{}
	// written is how many bytes of entries were logged since the start. The disk is measured when it passes measureAt.
	written, measureAt atomic.Int64
	relief             chan struct{} // wakes relieve
	last               atomic.Pointer[usage]

	mu       sync.Mutex // held during a measurement
	plan     spacePlan
	previous usage // at the last interval
}

func newSpaceKeeper(n *Node) *spaceKeeper {
	k := &spaceKeeper{node: n, wake: make(chan struct{}, 1), relief: make(chan struct{}, 1)}
	// No group has started yet. Until the first check, assume that all files are one snapshot.
	u := k.measure()
	u.newest, u.largest = u.files, u.files
	n.drive.Disk.Limit.Set(max(1, k.plan.allowance(&u)))
	return k
}

func (k *spaceKeeper) run() {
	ticker := time.NewTicker(spaceInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
			k.check(true)
		case <-k.wake:
			k.check(false)
		case <-k.node.stopping:
			return
		}
	}
}

// logged counts the bytes of a write to the log. It runs on the log writer.
func (k *spaceKeeper) logged(updates []wal.Update) {
	bytes := 0
	for i := range updates {
		for _, e := range updates[i].Entries {
			bytes += len(e.GetData())
		}
	}
	if k.written.Add(int64(bytes)) > k.measureAt.Load() {
		signal(k.wake)
	}
}

// check measures the disk and sets the level. interval is true for the periodic call.
func (k *spaceKeeper) check(interval bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	n := k.node
	finished := n.drive.Disk.Limit.Finished() // read first: the measurement may miss commands that finish later
	u := k.measure()
	// A large file loses its name before its blocks are free. Its space counts as free for an interval all the same.
	removed := k.previous.files - u.files
	missing := min(removed, removed+k.previous.free-u.free)
	if interval {
		k.previous = u
	}
	u.files += max(0, missing)
	level := k.plan.shortage(&u)
	n.drive.Disk.Limit.Set(finished + k.plan.allowance(&u))
	k.last.Store(&u)
	k.measureAt.Store(k.written.Load() + u.measureAfter())
	n.wal().SaveSpace(level >= drive.Tight)
	if before := n.drive.Disk.Shortage(); level != before {
		n.drive.Disk.SetShortage(level)
		if level > drive.Tight || before > drive.Tight {
			n.log.Warn("disk shortage changed", "shortage", shortageNames[level], "free", u.free, "room", u.room())
		}
	}
	if level >= drive.Tight {
		signal(k.relief)
	}
}

// unlimited stands for the free space of a file system that does not tell it. Only a full log shows a shortage there.
const unlimited = 1 << 60

func (k *spaceKeeper) measure() usage {
	n := k.node
	u := usage{free: unlimited, logFull: n.wal().Full()}
	disk, ok := n.options.spaceOf(n.path(snapDir))
	if !ok {
		return u
	}
	u.free, u.total, u.segment = disk.Free, disk.Total, n.options.SegmentBytes
	n.groups.each(func(g *Group) { g.snapshots.addTo(&u) })
	if !u.isTight() && u.reserve() == reserveMax {
		return u // the free space is enough, whatever the files take
	}
	isHere := func(part string) bool {
		other, ok := n.options.spaceOf(n.path(part))
		return ok && other.Device == disk.Device
	}
	u.files = filesSize(n.path(snapDir))
	if isHere(walDir) {
		segments := max(0, filesSize(n.path(walDir))-u.segment) // without the ballast
		u.files, u.excess = u.files+segments, max(0, segments-u.live-u.covered-logSegmentsMin*u.segment)
	} else {
		u.live, u.covered, u.segment = 0, 0, 0
	}
	if isHere(stateDir) {
		u.states = filesSize(n.path(stateDir))
	}
	return u
}

// addTo adds a group to a measurement. The log before a new snapshot counts as free, because a tight node truncates it in a
// moment. If it is still there after two intervals, something keeps it.
func (s *snapshots) addTo(u *usage) {
	d := s.group.drive
	log := d.Wal().Bytes()
	u.live, u.largest = u.live+log, max(u.largest, s.awaited())
	if s.group.state != nil {
		u.growth += 2 * max(0, log-s.logUpTo(d.Applier.Committed())) // the next commit, whose pages may be half empty
		return
	}
	z := s.sizes()
	u.newest, u.largest, u.growth = u.newest+z.newest, max(u.largest, z.newest), u.growth+z.next-z.newest
	if z.index != s.seen {
		s.seen, s.seenAt = z.index, time.Now()
	}
	if time.Since(s.seenAt) < 2*spaceInterval {
		u.live, u.covered = u.live-z.covered, u.covered+z.covered
	}
}

// filesSize returns the size of the files under dir, which may be a link. It skips those of a retired replica, and those that
// cannot be read.
func filesSize(dir string) (size int64) {
	root := dir + string(filepath.Separator)
	_ = filepath.WalkDir(root, func(path string, e fs.DirEntry, err error) error {
		switch {
		case err != nil:
		case e.IsDir() && e.Name() == retiredName && path != root:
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

// DiskShortage says how short a node is of disk space. Each level includes the measures of the lower ones.
type DiskShortage int

// The levels of a DiskShortage.
const (
	// DiskOK: the disk has enough free space.
	DiskOK = DiskShortage(drive.NoShortage)
	// DiskLow: each group keeps one snapshot instead of two, and only the log after it. All commands are accepted.
	DiskLow = DiskShortage(drive.Tight)
	// DiskSmallWritesOnly: as a leader the node rejects commands above 1 KiB with ErrDiskFull. Smaller ones can delete data.
	DiskSmallWritesOnly = DiskShortage(drive.OnlySmall)
	// DiskReadOnly: as a leader the node rejects all commands with ErrDiskFull. See [Node.ReleaseDiskReserve].
	DiskReadOnly = DiskShortage(drive.NoCommands)
)

var shortageNames = [...]string{"ample", "tight", "only_small", "no_commands"}

// String returns the name of the level in the log and in the status.
func (s DiskShortage) String() string { return shortageNames[s] }

// DiskShortage returns how short this node is of disk space, as of the last second.
func (n *Node) DiskShortage() DiskShortage { return DiskShortage(n.drive.Disk.Shortage()) }

// ReleaseDiskReserve lets commands use half of the space that this node has reserved, so that clients can
// delete data. Stop the clients that add data first. It does nothing below DiskSmallWritesOnly.
func (n *Node) ReleaseDiskReserve() {
	if n.DiskShortage() < DiskSmallWritesOnly {
		return
	}
	k := n.space
	k.mu.Lock()
	k.plan = spacePlan{}
	k.mu.Unlock()
	k.check(false)
}

// AbandonedFiles returns the directories with the files that a WAL reset has moved aside, and their total size. The
// node never reads them, and they can be deleted once it is ready.
//
// Experimental: This exists for Connect's own packages, and may be deprecated without a replacement.
func (n *Node) AbandonedFiles() (dirs []string, bytes int64) {
	for _, part := range []string{walDir, snapDir, stateDir} {
		beside, inside := n.retiredPaths(part)
		for _, dir := range []string{beside, inside} {
			if size := filesSize(dir); size > 0 {
				dirs, bytes = append(dirs, dir), bytes+size
			}
		}
	}
	return dirs, bytes
}
