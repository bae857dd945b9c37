package wal

// fenceCorruptGroups finds the groups that have lost fsynced data or are still fenced from an earlier run. With
// Options.Repair it fences them. Otherwise it returns the CorruptionError of the first such group.
func (r *recovery) fenceCorruptGroups() error {
	r.dropRemovedGroups()
	r.compareWithSuperblock()
	var first *CorruptionError
	for _, g := range r.log.sortedGroups() {
		info := r.replay.info[g]
		if info == nil || g.sequence == 0 {
			continue
		}
		damaged := r.finishGroup(g, info)
		if !damaged {
			continue
		}
		g.fenced = true
		g.updateCorruption(r.causeOf(info))
		if first == nil {
			first = g.corruption
		}
		r.log.o.Logger.Warn("group is affected by WAL corruption", "group", g.id, "error", g.corruption)
	}
	if first != nil && !r.log.o.Repair {
		return first
	}
	return nil
}

// dropRemovedGroups is dropGroupsWithoutCheckpoint for damaged preambles. If surviving groups have claimed
// every lost frame of a preamble, a group without a checkpoint in it had been removed earlier.
func (r *recovery) dropRemovedGroups() {
	for i, region := range r.replay.regions {
		if region.preamble == 0 || !region.resolved() {
			continue
		}
		for _, g := range r.log.sortedGroups() {
			info := r.replay.info[g]
			if info == nil || info.regionsCleared > i || info.checkpoint == region.preamble {
				continue
			}
			g.clear()
			delete(r.replay.info, g)
		}
	}
}

// compareWithSuperblock uses the superblock to find the groups whose last frames are lost.
func (r *recovery) compareWithSuperblock() {
	if !r.endsBeforeSuperblock() {
		r.compareAfterInnerCorruption()
		return
	}
	for _, sg := range r.super.groups {
		g, info := r.replay.group(sg.id)
		if g.sequence < sg.sequence {
			r.adoptSuperblockGroup(g, info, &sg)
		} else if !r.super.clean {
			// The group may have written more after the superblock, and those frames would be lost too.
			if sg.last < g.mark.Index {
				g.clearLog() // the group was removed and created again
			}
			info.cause, info.lostTail = r.replay.lastRegion(), true
		}
	}
	r.dropUnlisted()
}

// dropUnlisted drops the groups that are older than the superblock and not listed in it. They were removed, and
// the frame that removed them is lost.
func (r *recovery) dropUnlisted() {
	listed := make(map[uint64]bool)
	for _, sg := range r.super.groups {
		listed[sg.id] = true
	}
	for _, g := range r.log.sortedGroups() {
		if g.sequence != 0 && !listed[g.id] && g.sequence < r.super.sequence {
			g.clear()
			delete(r.replay.info, g)
		}
	}
}

// compareAfterInnerCorruption is compareWithSuperblock for a log that reaches as far as the superblock says. If a
// group's last frames were in a lost region, only the superblock still records them.
func (r *recovery) compareAfterInnerCorruption() {
	if r.super == nil || len(r.replay.regions) == 0 {
		return
	}
	for _, sg := range r.super.groups {
		g, info := r.replay.group(sg.id)
		since := max(info.removedAt+1, r.replay.afterPreamble) // the earliest frame that may have created the group
		if g.sequence < sg.sequence && (g.sequence != 0 || since <= sg.sequence) {
			r.adoptSuperblockGroup(g, info, &sg)
		} else if g.sequence == sg.sequence {
			r.clearRegionsBeforeSuperblock(info)
		}
	}
	r.dropUnlisted()
}

// clearRegionsBeforeSuperblock records that the regions before the superblock held nothing that the group
// needs. The caller has found that the group agrees with the superblock.
func (r *recovery) clearRegionsBeforeSuperblock(info *groupReplay) {
	for _, region := range r.replay.regions[info.regionsCleared:] {
		if region.lastLost == 0 || region.lastLost >= r.super.sequence {
			return
		}
		info.regionsCleared++
	}
}

// adoptSuperblockGroup updates a group whose last frames are lost from its record in the superblock. If those
// frames changed only the hard state, the group has lost nothing.
func (r *recovery) adoptSuperblockGroup(g *Group, info *groupReplay, sg *superblockGroup) {
	known, commit := g.sequence != 0, info.commit
	g.sequence, g.state = sg.sequence, g.state.merge(sg.state)
	if sg.fence > 0 {
		g.setFence(true, sg.fence-1)
	}
	// Unless the superblock is from a clean close, later frames may have been acknowledged too.
	whole := known && sg.last == g.index.last && g.termAt(sg.last) == sg.lastTerm && r.super.clean
	if whole {
		r.clearRegionsBeforeSuperblock(info)
		return
	}
	if sg.last < g.mark.Index {
		g.clearLog() // the group was removed and created again
	}
	info.cause, info.lostTail = r.replay.lastRegion(), true
	info.floor = max(info.floor, sg.last)
	if g.index.has(sg.last) && g.index.at(sg.last).term == sg.lastTerm {
		g.index.truncate(sg.last) // a lost frame had discarded the rest
		return
	}
	r.replay.markMissingIfReplaced(g, commit, sg.lastTerm)
}

// finishGroup drops missing entries from the end of a group, skips to a snapshot if that avoids the damage, and
// sets the floor and the visible end. It reports whether the group has to be fenced.
func (r *recovery) finishGroup(g *Group, info *groupReplay) bool {
	last := g.index.last
	for g.index.last > g.index.mark && g.index.at(g.index.last).missing() {
		g.index.truncate(g.index.last - 1)
	}
	suspect := false
	for _, region := range r.replay.regions[info.regionsCleared:] {
		if !region.resolved() {
			suspect = true
			info.cause = region
		}
	}
	if hole := g.index.nextMissing(g.index.mark + 1); last == g.index.last && !(g.fenced || info.lostTail || suspect) &&
		(info.confLost || hole != 0) && r.skipToSnapshot(g) {
		info.confLost, info.lost = false, true // causeOf needs lost, which is recomputed below
		g.covered = r.causeOf(info)
		g.covered.Group, g.covered.FirstIndex, g.covered.LastIndex = g.id, max(hole, 1), g.mark.Index
	}
	openEnd := info.confLost || info.lostTail || suspect
	info.lost = openEnd || last != g.index.last || g.index.nextMissing(g.index.mark+1) != 0
	// A group that has rejoined and then lost something again no longer knows its floor.
	g.openEnd = g.openEnd || openEnd || g.rejoinedTerm != 0 && info.lost
	if info.lost {
		g.rejoinedTerm = 0
	}
	damaged := g.fenced || g.openEnd || info.lost
	if damaged {
		g.floor = max(g.floor, info.floor, last)
	}
	g.updateCorruption(nil)
	return damaged
}

// skipToSnapshot repairs a group that has holes or has lost its membership: it makes the log begin after the
// oldest snapshot that covers all holes. The log must contain the snapshot's last entry; by the log matching
// property the rest of the log then follows that snapshot.
func (r *recovery) skipToSnapshot(g *Group) bool {
	if r.log.o.Snapshots == nil {
		return false
	}
	var found Mark
	for _, m := range r.log.o.Snapshots(g.id) {
		known := m.Index == g.mark.Index || g.index.has(m.Index) && !g.index.at(m.Index).missing()
		if known && g.termAt(m.Index) == m.Term && g.index.nextMissing(max(m.Index, g.mark.Index+1)) == 0 &&
			(found.Index == 0 || m.Index < found.Index) {
			found = m
		}
	}
	conf, err := confBytes(found.ConfState)
	if found.Index == 0 || err != nil {
		return false
	}
	r.log.o.Logger.Warn("skipping corrupt WAL entries that a snapshot covers", "group", g.id, "snapshot", found.Index)
	if found.ConfState == nil {
		found.ConfState, conf = g.mark.ConfState, g.conf
	}
	g.mark, g.conf = found, conf
	g.index.compact(found.Index)
	r.skippedToSnapshot = true
	return true
}

// causeOf describes the lost region that damaged a group.
func (r *recovery) causeOf(info *groupReplay) *CorruptionError {
	region := info.cause
	switch {
	case region != nil:
	case info.lost && len(r.chain) > 0 && r.chain[0].hasHeader && r.chain[0].previous != 0:
		region = &lostRegion{file: segmentName(r.chain[0].previous), expected: "a segment with live entries",
			found: "no file"}
	default:
		return &CorruptionError{Expected: "an intact log", Found: "unrepaired corruption from an earlier run"}
	}
	return &CorruptionError{File: region.file, Offset: region.offset, Expected: region.expected,
		Found: region.found}
}
