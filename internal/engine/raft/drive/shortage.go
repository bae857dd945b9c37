package drive

// Shortage is the level of disk space pressure on a node, as measured by package diskspace. Each level includes the restrictions
// of the lower levels. Disk.MayFree describes the exceptions.
type Shortage int32

// The levels.
const (
	NoShortage Shortage = iota
	// Tight means that each group retains only one snapshot and the log after it.
	Tight
	// OnlySmall means that leaders reject commands above SmallCommandBytes, and that no log is retained for backups or for
	// interrupted snapshot transfers.
	OnlySmall
	// NoCommands means that leaders reject all state machine commands, and that no log is retained for followers.
	NoCommands
)

// SmallCommandBytes is the size up to which a command is accepted at OnlySmall. The node cannot always tell which commands delete
// data, but those that do are small.
const SmallCommandBytes = 1 << 10

// Shortage returns the present level.
func (d *Disk) Shortage() Shortage { return Shortage(d.shortage.Load()) }

// SetShortage sets the level.
func (d *Disk) SetShortage(s Shortage) { d.shortage.Store(int32(s)) }

// rejectsCommand reports whether a leader rejects c for lack of disk space. System commands are accepted until the WAL is
// full, because a client needs a session to delete data, and removing a group frees space.
func (d *Disk) rejectsCommand(c *Call) bool {
	level := d.rejectionLevel()
	return level != acceptsAll && level >= d.rejectedFrom(c, d.Exhausted.Load())
}

// rejectedFrom returns the lowest rejectionLevel at which c is rejected.
func (d *Disk) rejectedFrom(c *Call, isExhausted bool) uint8 {
	switch {
	case c.System || d.isExemptIf(c, isExhausted):
		return rejectsAll
	case len(c.Payload) > SmallCommandBytes:
		return rejectsLarge
	}
	return rejectsSmall
}

// isExempt reports whether c is accepted despite a shortage, because it may end the shortage.
func (d *Disk) isExempt(c *Call) bool { return d.isExemptIf(c, d.Exhausted.Load()) }

func (d *Disk) isExemptIf(c *Call, isExhausted bool) bool {
	if isExhausted {
		// A follower selects its ticks without knowing the state of this disk.
		return d.IsEssential != nil && !c.Forwarded() && d.IsEssential(c.Payload)
	}
	return d.MayFree != nil && d.MayFree(c.Payload)
}

// The results of rejectionLevel. Node heartbeats carry them, so the numbers must not change.
const (
	acceptsAll uint8 = iota
	rejectsLarge
	rejectsSmall
	rejectsAll
	waitsForSpace
)

// rejectionLevel ranks the node's lack of disk space.
func (d *Disk) rejectionLevel() uint8 {
	switch s := d.Shortage(); {
	case d.IsWaitingForSpace():
		return waitsForSpace
	case d.Full():
		return rejectsAll
	case s == NoCommands:
		return rejectsSmall
	case s == OnlySmall:
		return rejectsLarge
	}
	return acceptsAll
}

// transferToMoreSpace transfers leadership to the member with the lowest rejectionLevel, and returns its ID, or 0 if no
// member has a lower level than this node. Ties are broken in favor of members that are not slow.
func (d *Driver) transferToMoreSpace() (to uint64) {
	own, speed := d.Node.Disk.rejectionLevel(), d.core.RankAvoiding(d.Node.Peers.AvoidsLeading)
	return d.transferToAvailable(func(id uint64) uint64 {
		if its := d.Node.Peers.rejectionLevel(id); its < own {
			return 2*uint64(own-its) + speed(id)
		}
		return 0
	})
}

// ReclaimSpace removes the snapshots before index and compacts the log up to index. The caller must have verified the
// snapshot at index. For an on-disk state machine, see reclaimLog.
func (g *Group) ReclaimSpace(index uint64) { g.ApplyStage.Enqueue(Task{reclaim: &index}) }

func (a *Applier) reclaimSpace(index uint64) {
	g, s := a.group, &a.group.Snapshots
	switch {
	case g.DiskState != nil:
		a.reclaimLog()
	case index == s.index() && !s.stale.Load():
		s.compactUpTo.Store(index)
		s.compact()
	}
}

// reclaimLog compacts the log of an on-disk state machine, at most up to its last commit. A follower that needs compacted
// entries would require a snapshot, which does not fit on this disk. So a group with followers compacts replicated entries
// only at OnlySmall or on a tight WAL volume, and entries that a follower still needs only at NoCommands, if that is likely to help.
func (a *Applier) reclaimLog() {
	c, disk := &a.stateCommits, &a.group.Node.Disk
	index := c.index.Load()
	switch level := disk.Shortage(); {
	case len(AllIDs(a.Membership().ConfState)) == 1:
	case a.group.RaftLog().Bytes() < disk.SmallLogBytes.Load() && !a.group.StateLacksSpace(): // also on a follower, which may become the leader
		return
	case level == NoCommands:
	case level == OnlySmall:
		index = min(index, c.minMatch)
	case disk.WALVolumeTight.Load():
		// A follower notices only after an election timeout that a member is down, so stay that far behind.
		now := a.group.Node.Peers.Ticks()
		if now-c.replicatedAt <= int64(a.group.Node.ElectionTicks) {
			return
		}
		replicated := min(index, a.replicatedIndex())
		index, c.replicated, c.replicatedAt = min(replicated, c.replicated), replicated, now
	default:
		return
	}
	if index >= a.group.Snapshots.compactUpTo.Load() {
		c.tail = max(c.tail, index)
		a.trimTo(index)
	}
}

// LastChange returns the index of the last applied entry that was not empty; 0 if there was none since the start.
func (a *Applier) LastChange() uint64 { return a.lastChange.Load() }
