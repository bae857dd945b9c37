package drive

// Shortage says how short a node is of disk space for its snapshots and its log. Package node measures it (node/space.go).
// Each level includes the measures of the lower ones.
type Shortage int32

// The levels.
const (
	NoShortage Shortage = iota
	// Tight: a group keeps one snapshot, and only the log after it.
	Tight
	// OnlySmall: leaders refuse commands above SmallCommandBytes, and the log is kept neither for backups nor for peers whose
	// transfer has broken.
	OnlySmall
	// NoCommands: leaders refuse all commands for the state machine, and no log is kept for peers.
	NoCommands
)

// SmallCommandBytes is the size up to which a command is accepted at OnlySmall. The node cannot tell which commands delete
// data, but those that do are small.
const SmallCommandBytes = 1 << 10

// Shortage returns the present level.
func (d *Disk) Shortage() Shortage { return Shortage(d.shortage.Load()) }

// SetShortage sets the level.
func (d *Disk) SetShortage(s Shortage) { d.shortage.Store(int32(s)) }

// rejectsCommand reports whether a leader refuses c for lack of space. System commands pass a shortage: a client needs a
// session to delete data, and the removal of a group frees space.
func (d *Disk) rejectsCommand(c *Call) bool {
	s := d.Shortage()
	return d.logIsFull() || !c.System && (s == NoCommands || s == OnlySmall && len(c.Payload) > SmallCommandBytes)
}

// rejectionLevel ranks how much this node refuses as a leader: 0 is nothing. Beats carry it, so the values must not change.
func (d *Disk) rejectionLevel() uint8 {
	switch s := d.Shortage(); {
	case d.Stopped():
		return 4
	case d.Full():
		return 3
	case s == NoCommands:
		return 2
	case s == OnlySmall:
		return 1
	}
	return 0
}

// transferToMoreSpace hands over to the member that refuses least, and returns it; 0 if none refuses less than this node.
// Among equals it prefers one that is not slow.
func (d *Driver) transferToMoreSpace() (to uint64) {
	own, speed := d.Node.Disk.rejectionLevel(), d.core.RankAvoiding(d.Node.Peers.AvoidsLeading)
	return d.core.HandOverTo(func(id uint64) uint64 {
		if its := d.Node.Peers.rejectionLevel(id); its < own {
			return 2*uint64(own-its) + speed(id)
		}
		return 0
	})
}

// ReclaimSpace removes what the group keeps only as a precaution: the snapshots before the one at index, and the log up to there. The
// caller has verified that snapshot. A group with a state on disk truncates its log instead: see reclaimLog.
func (g *Group) ReclaimSpace(index uint64) { g.ApplyStage.Enqueue(Task{reclaim: &index}) }

func (a *Applier) reclaimSpace(index uint64) {
	g, s := a.group, &a.group.Snapshots
	switch {
	case g.State != nil:
		a.reclaimLog()
	case index == s.index() && !s.stale.Load():
		s.oldest.Store(index)
		g.compact()
	}
}

// reclaimLog truncates the log of a state on disk, at most up to its last commit. A follower that lags behind the log needs a copy
// of the state, for which this disk has no room. So a group with followers sheds its log only when commands are refused, and
// the part that a follower lacks only when all are.
func (a *Applier) reclaimLog() {
	c := &a.commits
	index := c.index.Load()
	switch level := a.group.Node.Disk.Shortage(); {
	case level == NoCommands || len(AllIDs(a.Membership().State)) == 1:
	case level == OnlySmall:
		index = min(index, c.shared)
	default:
		return
	}
	if index >= a.group.Snapshots.oldest.Load() {
		c.tail = max(c.tail, index)
		a.trimTo(index)
	}
}

// LastChange returns the index of the last applied entry that was not empty; 0 if there was none since the start.
func (a *Applier) LastChange() uint64 { return a.lastChange.Load() }
