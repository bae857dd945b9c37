package wal

import (
	"sync"
	"sync/atomic"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
)

// Group reads the log of one raft group, with the semantics of raft.Storage. Its methods may be called from any
// goroutine, even during Append, and see the result of the last finished Append.
//
// If corruption left a gap in the log, LastIndex is the last entry before the gap. The entries after the gap become
// visible once [Log.Repair] has filled it.
type Group struct {
	access[*privateGroup] //lint:ignore U1000 used by private.Of

	id  uint64
	log *Log

	// mu guards the fields below. Only the appender writes them, so it may read them without mu.
	mu    sync.RWMutex
	state State
	mark  Mark
	index index
	// visible is the last index before the first hole, or index.last if there is no hole.
	visible uint64
	// cached are the newest entries, from cachedFirst to index.last.
	cached      []*raftpb.Entry
	cachedFirst uint64
	// fenced is set if the group has lost entries that it may have acknowledged, up to floor. With openEnd it
	// may have acknowledged entries above floor too. rejoinedTerm is CorruptionError.Rejoined, or 0 if the
	// group has not rejoined or has lost something since. damage describes the fence.
	fenced, openEnd     bool
	floor, rejoinedTerm uint64
	corruption          *CorruptionError
	// covered is the result of Covered. Only recovery sets it.
	covered *CorruptionError

	// Only the appender, or recovery, writes the fields below.

	// sequence is that of the group's last frame; 0 means that the group has no state.
	sequence uint64
	// conf is mark.ConfState encoded.
	conf []byte
	// bytes are the encoded bytes of the entries in the index.
	bytes atomic.Int64
	tip   tip

	applied   atomic.Uint64 // see Applied
	evictable atomic.Uint64 // entries up to this index need not be cached
}

// SetEvictionHint gives the entry cache an eviction hint. applied is the local applied index, and minMatch is the highest index
// that is replicated to all members. Entries up to min(applied, minMatch) will not be read again and are evicted first,
// which reduces garbage collection work. Other applied entries may use up to half of the cache, to serve lagging
// followers.
func (g *Group) SetEvictionHint(applied, minMatch uint64) {
	g.applied.Store(applied)
	g.evictable.Store(min(applied, minMatch))
}

// State returns the hard state that was appended last. Commit may exceed LastIndex only while the group is
// fenced.
func (g *Group) State() State {
	g.mu.RLock()
	defer g.mu.RUnlock()
	return g.state
}

// Mark returns the group's compaction point: the index and term of the entry before FirstIndex, and the ConfState of
// the most recent Update.Mark.
func (g *Group) Mark() Mark {
	g.mu.RLock()
	defer g.mu.RUnlock()
	return g.mark
}

// FirstIndex returns the index of the first entry. For an empty log it returns LastIndex()+1.
func (g *Group) FirstIndex() uint64 {
	g.mu.RLock()
	defer g.mu.RUnlock()
	return g.mark.Index + 1
}

// LastIndex returns the index of the last entry. For an empty log it returns Mark().Index.
func (g *Group) LastIndex() uint64 {
	g.mu.RLock()
	defer g.mu.RUnlock()
	return g.visible
}

// Bytes returns the encoded size of the group's entries.
func (g *Group) Bytes() int64 { return g.bytes.Load() }

// Term returns the term of the entry at index. It returns raft.ErrCompacted if index is below FirstIndex-1, and
// raft.ErrUnavailable if index is above LastIndex.
func (g *Group) Term(index uint64) (uint64, error) {
	g.mu.RLock()
	defer g.mu.RUnlock()
	switch {
	case index < g.mark.Index:
		return 0, raft.ErrCompacted
	case index == g.mark.Index:
		return g.mark.Term, nil
	case index > g.visible:
		return 0, raft.ErrUnavailable
	}
	return g.index.at(index).term, nil
}

// Corruption describes the entries that the group has lost, or returns nil if its log is intact. While the result is
// non-nil, the group is fenced: it must not vote, campaign or acknowledge entries up to CorruptionError.Floor.
//
// The fence persists across restarts until [Log.Repair] or [Log.Unfence] clears it. Installing a snapshot does not
// clear it, because the group may have acknowledged entries beyond Floor.
func (g *Group) Corruption() *CorruptionError {
	g.mu.RLock()
	defer g.mu.RUnlock()
	return g.corruption
}

// CoveredCorruption returns corruption that Open found in entries that a snapshot covers, or nil. No data is lost and
// the next Open will not report it, but the disk has proved unreliable.
func (g *privateGroup) CoveredCorruption() *CorruptionError { return g.covered }

// termAt returns the term at the mark or at an index that the group has. Only the appender and recovery call
// it.
func (g *Group) termAt(index uint64) uint64 {
	if index == g.mark.Index {
		return g.mark.Term
	}
	return g.index.at(index).term
}

const (
	// openEndBit is set in an encoded fence if the group may have acknowledged entries above the floor.
	openEndBit = 1 << 63
	// rejoinedBit is set instead if the group has rejoined. The other bits then hold the term, not the floor.
	rejoinedBit = 1 << 62
)

// encodeFence returns the fence as frames and superblocks store it.
func (g *Group) encodeFence() uint64 {
	switch {
	case g.openEnd:
		return g.floor | openEndBit
	case g.rejoinedTerm != 0:
		return rejoinedBit | g.rejoinedTerm
	}
	return g.floor
}

// setFence raises or lifts the fence. floor is a result of encodeFence.
func (g *Group) setFence(raised bool, floor uint64) {
	g.fenced, g.openEnd, g.floor, g.rejoinedTerm = raised, floor&openEndBit != 0, floor&^openEndBit, 0
	if !g.openEnd && floor&rejoinedBit != 0 {
		g.floor, g.rejoinedTerm = 0, floor&^rejoinedBit
	}
}

// updateCorruption recomputes visible and damage after the index or the fence has changed. A nil cause keeps the
// previous one. The caller holds mu, or is recovery.
func (g *Group) updateCorruption(cause *CorruptionError) {
	g.visible = g.index.last
	hole := g.index.nextMissing(g.index.mark + 1)
	if hole != 0 {
		g.visible = hole - 1
	}
	if !g.fenced {
		g.corruption = nil
		return
	}
	d := CorruptionError{}
	if cause == nil {
		cause = g.corruption
	}
	if cause != nil {
		d = *cause
	}
	d.Group, d.Floor, d.OpenEnd, d.Rejoined = g.id, g.floor, g.openEnd, g.rejoinedTerm
	d.FirstIndex, d.LastIndex, d.Resume = g.visible+1, 0, 0
	switch {
	case hole != 0:
		d.Resume = g.index.nextPresent(hole)
		d.LastIndex = d.Resume - 1
	case g.floor > g.visible:
		d.LastIndex = g.floor
	}
	g.corruption = &d
}

// clear resets a group to one without state. The caller holds g.mu, or is recovery.
func (g *Group) clear() {
	g.clearLog()
	g.state, g.sequence = State{}, 0
	g.setFence(false, 0)
	g.corruption = nil
	g.applied.Store(0)
}

// clearLog drops the entries and the mark. The caller holds g.mu, or is recovery.
func (g *Group) clearLog() {
	g.mark, g.conf = Mark{}, nil
	g.index.reset(0)
	g.cached, g.cachedFirst, g.visible = nil, 0, 0
	g.bytes.Store(0)
}
