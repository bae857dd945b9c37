package wal

// SkipGaps makes the entries after a gap readable, for an offline repair. m is the position of a snapshot or on-disk state that
// contains the missing entries; its ConfState is ignored. SkipGaps reports false and does nothing if no gap precedes m, or if m does
// not match the log.
//
// It compacts the log up to m, as the node could have done before the corruption. The log must record m's term at that index. By
// the Log Matching property, the later entries then follow that state. The entry at m itself may be corrupt, because the header of
// the next frame repeats its term.
//
// Unlike Options.Snapshots, this also applies to a group that is already fenced, has further gaps, or may have lost its tail.
// The group therefore stays fenced, and [Group.Corruption] describes what it still lacks.
//
// Nothing is written, so the group may belong to [ViewStopped]. In an open log, the group's next append makes the compaction
// durable, and the next Open frees the space.
func (p *privateGroup) SkipGaps(m Mark) bool {
	g := (*Group)(p)
	g.log.writeMu.Lock()
	defer g.log.writeMu.Unlock()
	g.mu.Lock()
	defer g.mu.Unlock()

	isAfterGap := m.Index > g.visible && g.index.has(m.Index)
	if !isAfterGap || g.termAt(m.Index) != m.Term {
		return false
	}

	g.mark.Index, g.mark.Term = m.Index, m.Term
	g.index.compact(m.Index)
	g.updateCorruption(nil)
	return true
}
