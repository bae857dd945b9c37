package wal

import (
	"fmt"

	"go.etcd.io/raft/v3/raftpb"
)

// Repair fills the first hole of a fenced group with entries from a peer. The hole must be followed by intact
// entries. entries run from Corruption().FirstIndex to Corruption().Resume inclusive, and the last one must have the
// same term as the log's entry at Resume: by the log matching property the entries then fit. On return they are
// durable, and Group.Corruption is nil unless there is another hole or the end of the log is lost too. Entries that do
// not fit return ErrInvalid and change nothing.
func (l *Log) Repair(group uint64, entries []*raftpb.Entry) error {
	l.writeMu.Lock()
	defer l.writeMu.Unlock()
	if err := l.usable(); err != nil {
		return err
	}
	g := l.Group(group)
	if g.corruption == nil || g.corruption.Resume == 0 {
		return fmt.Errorf("%w: group %d has no log gap to repair", ErrInvalid, group)
	}
	if len(entries) == 0 {
		return fmt.Errorf("%w: group %d: repair requires at least one entry", ErrInvalid, group)
	}
	l.resetStaged()
	t, d := l.tipOf(g), g.corruption
	if err := checkEntries(g.id, t, entries); err != nil {
		return err
	}
	n := len(entries) - 1
	first, last := entries[0].GetIndex(), entries[n].GetIndex()
	if first != d.FirstIndex || last != d.Resume {
		return fmt.Errorf("%w: group %d: repair has entries %d to %d, expected %d to %d", ErrInvalid,
			g.id, first, last, d.FirstIndex, d.Resume)
	}
	if want := g.termAt(d.Resume); entries[n].GetTerm() != want {
		return fmt.Errorf("%w: group %d: entry %d has term %d in the log but term %d in the repair", ErrInvalid,
			g.id, d.Resume, want, entries[n].GetTerm())
	}
	f := l.stageFrame(g, t, frameFill)
	f.header.first, f.header.priorTerm = first, g.termAt(first-1)
	f.source.entries = entries[:n]
	if !g.openEnd && g.rejoinedTerm == 0 && g.index.nextMissing(d.Resume) == 0 && g.floor <= g.index.last {
		l.stageFrame(g, t, frameFence)
	} else {
		l.staged = append(l.staged, lastIndexFrame(g))
	}
	return l.flushStaged(true)
}

// Unfence durably lifts the fence of a group that has no hole, and accepts the current end of its log. The
// caller has made sure that no acknowledgement of later entries counts any more. For a group with intact
// entries after a hole it returns ErrInvalid: Repair the hole, or append over it.
func (l *Log) Unfence(group uint64) error {
	l.writeMu.Lock()
	defer l.writeMu.Unlock()
	if err := l.usable(); err != nil {
		return err
	}
	g := l.Group(group)
	switch {
	case g.corruption == nil:
		return nil
	case g.corruption.Resume != 0:
		return fmt.Errorf("%w: group %d has an unrepaired log gap", ErrInvalid, group)
	}
	l.resetStaged()
	l.stageFrame(g, l.tipOf(g), frameFence)
	return l.flushStaged(true)
}

// Fence durably fences a group. The caller knows that the group has acknowledged entries that this log lacks,
// because the whole directory was lost or because the entries after a hole are abandoned. The group may be
// unknown to the log. Group.Corruption is not nil from then on, across restarts, until Unfence.
func (l *Log) Fence(group uint64) error {
	l.writeMu.Lock()
	defer l.writeMu.Unlock()
	if err := l.usable(); err != nil {
		return err
	}
	g := l.Group(group)
	if g.fenced && g.openEnd {
		return nil
	}
	return l.raiseFence(g, max(g.floor, g.index.last)|openEndBit)
}

// Rejoin records that a fenced group without a hole takes part again, without a vote. term is the last term in
// which the group may have acknowledged the lost entries; a higher term must be durable. The fence stays,
// across restarts too, and Group.Corruption reports term until the group loses something again.
//
// Experimental: This exists for Connect's own packages, and may be deprecated without a replacement.
func (l *Log) Rejoin(group, term uint64) error {
	l.writeMu.Lock()
	defer l.writeMu.Unlock()
	if err := l.usable(); err != nil {
		return err
	}
	g := l.Group(group)
	switch {
	case g.corruption == nil || g.corruption.Resume != 0:
		return fmt.Errorf("%w: group %d is not fenced, or has an unrepaired log gap", ErrInvalid, group)
	case term == 0 || term >= rejoinedBit:
		return fmt.Errorf("%w: group %d: rejoin term %d is out of range", ErrInvalid, group, term)
	}
	return l.raiseFence(g, rejoinedBit|term)
}

func (l *Log) raiseFence(g *Group, floor uint64) error {
	l.resetStaged()
	f := l.stageFrame(g, l.tipOf(g), frameFence)
	f.header.flags |= flagFence
	f.source.floor = floor
	return l.flushStaged(true)
}
