package wal

import (
	"fmt"
	"slices"
)

// replay rebuilds the in-memory state of the groups from frames, in log order. Entries stay on disk; each group's index
// stores only their terms and file locations.
//
// Every frame header repeats the group's hard state and log bounds. If frames are lost to corruption, the group's next
// frame therefore shows which entries are affected, and replay marks them as missing.
type replay struct {
	log     *Log
	info    map[*Group]*groupReplay
	regions []*lostRegion
	// afterPreamble is the sequence number of the first frame after the last intact preamble.
	afterPreamble uint64
	// observe, if not nil, is called for every frame before it is applied, with the arguments of apply.
	observe func(h *header, payload []byte, locations []location, s *segment, offset int64) error
}

// apply replays one frame of segment s. locations are the file positions of its entries. If the payload is corrupt,
// lost is true and locations is nil.
func (r *replay) apply(h *header, payload []byte, locations []location, s *segment, lost bool) error {
	g, info := r.group(h.group)
	if h.previous == 0 && g.sequence != 0 && h.kind != frameRemove {
		// The group was removed by a frame that is lost, and this frame creates it again.
		g.clear()
		info = &groupReplay{}
		r.info[g] = info
	}
	exists := g.sequence != 0

	// Each header has the sequence number of the group's previous frame. The frame is linked if that previous frame
	// was replayed. Otherwise it was in a deleted segment or is corrupt, and it may have installed a snapshot.
	linked := h.previous == g.sequence
	isCompactionPointLost := !linked && (!exists || h.base != g.mark.Index)
	gap := !linked && info.regionsCleared < len(r.regions)
	r.claimLostFrames(info, h, linked)

	switch h.kind {
	case frameRemove:
		g.clear()
		r.info[g] = &groupReplay{removedAt: h.sequence}
		return nil
	case frameFill: // relocated or repaired entries
		g.state = h.state
		if linked { // otherwise the group's next frame must still detect the lost frame
			g.sequence = h.sequence
		}
		if exists {
			r.applyFill(g, h, locations, s)
		} else {
			info.deferFill(h, locations, s)
		}
		return nil
	}

	// 1. Restore the hard state.
	commit := info.commit
	g.state, g.sequence = h.state, h.sequence
	info.commit = h.state.Commit

	// 2. Restore the compaction point (h.base) and its membership. The log restarts there if the frame installs a
	// snapshot, or if the group is new or was recreated.
	if h.has(flagMark) || !exists || h.base < g.mark.Index {
		g.index.reset(h.base)
		g.mark = Mark{Index: h.base, Term: h.baseTerm}
		g.conf = nil
	}
	if isCompactionPointLost {
		g.mark.ConfState, g.conf = nil, nil
		info.confLost, info.cause = true, r.lastRegion()
	}
	if err := r.applyConfAndFence(g, info, h, payload, lost); err != nil {
		return err
	}
	if h.base >= g.mark.Index {
		g.mark.Index, g.mark.Term = h.base, h.baseTerm
		g.index.compact(h.base)
	}

	// 3. Truncate the log to the entry before h.first, and append the entries of the frame.
	r.matchPrior(g, info, h.first-1, h.priorTerm, commit, gap)
	if info.followsPendingFills(h) {
		for _, f := range info.pendingFills {
			r.applyFill(g, &f.header, f.locations, f.segment)
		}
	}
	info.pendingFills = nil
	if h.kind == frameCheckpoint {
		info.checkpoint = s.id
	}
	r.appendEntries(g, info, h, locations, s)
	return nil
}

// applyConfAndFence restores the group's ConfState and fence, which precede the entries in a frame's payload.
func (r *replay) applyConfAndFence(g *Group, info *groupReplay, h *header, payload []byte, lost bool) error {
	if lost {
		if h.has(flagConf) && g.mark.ConfState == nil {
			info.confLost, info.cause = true, r.lastRegion()
		}
		if h.has(flagFence) && (!g.fenced || h.kind == frameFence || h.kind == frameCheckpoint) {
			g.setFence(true, max(g.floor, h.last())|openEndBit)
		}
		return nil
	}
	floor, conf := h.headOf(payload)
	if h.has(flagConf) {
		decoded, err := decodeConf(conf)
		if err != nil {
			return fmt.Errorf("wal: decode membership of group %d in frame %d: %w", g.id, h.sequence, err)
		}
		g.mark.ConfState, g.conf = decoded, slices.Clone(conf)
	} else if h.kind == frameCheckpoint {
		g.mark.ConfState, g.conf = nil, nil
	}
	if h.has(flagMark) || h.kind == frameCheckpoint || h.kind == frameFence {
		info.confLost = false
	}
	if h.has(flagFence) || h.kind == frameFence || h.kind == frameCheckpoint {
		g.setFence(h.has(flagFence), floor)
	}
	return nil
}

// appendEntries adds the entries of a frame to the index, as missing entries if the payload is corrupt.
func (r *replay) appendEntries(g *Group, info *groupReplay, h *header, locations []location, s *segment) {
	if locations != nil {
		g.index.pushAll(locations, uint32(s.id))
		return
	}
	if h.entries > 0 {
		info.cause = r.lastRegion()
		info.floor = max(info.floor, h.last())
	}
	for range h.entries {
		g.index.push(location{})
	}
}

// applyFill replays a fill frame, which contains entries that were repaired or copied from an older segment. It points
// the index at the new copies; otherwise every restart would have to copy the same entries again.
func (r *replay) applyFill(g *Group, h *header, locations []location, s *segment) {
	for i, p := range locations {
		index := h.first + uint64(i)
		if !g.index.has(index) {
			continue
		}
		if old := g.index.at(index); old.missing() || old.term == p.term {
			p.segment = uint32(s.id)
			g.index.set(index, p)
		}
	}
}

// dropGroupsWithoutCheckpoint drops the groups that have no checkpoint in the intact preamble of segment id. They were
// removed before that segment was started. sequence is the number of the first frame after the preamble.
func (r *replay) dropGroupsWithoutCheckpoint(id, sequence uint64) {
	r.afterPreamble = sequence
	for _, g := range r.log.sortedGroups() {
		if info := r.info[g]; info != nil && g.sequence != 0 && info.checkpoint != id {
			g.clear()
			delete(r.info, g)
		}
	}
}

func (r *replay) group(id uint64) (*Group, *groupReplay) {
	g := r.log.Group(id)
	info := r.info[g]
	if info == nil {
		info = &groupReplay{}
		r.info[g] = info
	}
	return g, info
}

// The rest of this file handles frames that are missing or corrupt.

// lostRegion is a part of the log that was durable and cannot be read.
type lostRegion struct {
	file     string
	offset   int64
	expected string
	found    string
	// firstLost to lastLost are the sequence numbers of the lost frames; lastLost is 0 if unknown.
	firstLost, lastLost uint64
	// claimed contains the lost frames whose group is known, because a later frame links to them.
	claimed map[uint64]bool
	// groupsKnown is set if the affected groups are known without claims, so the region fences no other group.
	groupsKnown bool
	// preamble is the id of the segment if the region begins within its preamble, otherwise 0.
	preamble uint64
}

// resolved reports whether the group of every lost frame is known.
func (r *lostRegion) resolved() bool {
	allClaimed := r.lastLost != 0 && uint64(len(r.claimed)) >= r.lastLost+1-r.firstLost
	return r.groupsKnown || allClaimed
}

// groupReplay is the per-group state that is needed only during recovery.
type groupReplay struct {
	// regionsCleared is the number of lost regions before the group's last replayed frame. Their effect on the group is
	// already accounted for.
	regionsCleared int
	// checkpoint is the id of the segment with the group's last checkpoint.
	checkpoint uint64
	// cause is the region in which the group lost data. floor is the highest index among its lost entries.
	cause *lostRegion
	floor uint64
	// confLost is set if the membership at the mark is lost, lostTail if the group's last frames are.
	confLost, lostTail bool
	// lost is set if this recovery has found something missing, whether or not the group was fenced before.
	lost bool
	// commit is the commit index of the last frame other than a fill. No later frame, lost or not, has replaced
	// entries up to it.
	commit uint64
	// claims are lost frames that this group's frames name as previous. They are claimed at the next frame that
	// is not a fill.
	claims []uint64
	// removedAt is the sequence of the frame that last removed the group, or 0.
	removedAt uint64
	// pendingFills are consecutive fills that were read before any other frame of the group.
	pendingFills []pendingFill
}

// pendingFill is a fill in the oldest segment whose group has lost its checkpoint there. It cannot be applied
// until the group's next frame describes the log that the entries belong to.
type pendingFill struct {
	header    header
	locations []location
	segment   *segment
}

// addLostRegion records a lost region. Entries that are found missing from now on are attributed to it.
func (r *replay) addLostRegion(region *lostRegion) {
	region.claimed = make(map[uint64]bool)
	r.regions = append(r.regions, region)
	r.log.o.Logger.Warn("WAL corruption detected", "file", region.file, "offset", region.offset,
		"expected", region.expected, "found", region.found)
}

func (r *replay) lastRegion() *lostRegion {
	if len(r.regions) == 0 {
		return nil
	}
	return r.regions[len(r.regions)-1]
}

// claimLostFrames attributes lost frames to the group of h, so that other groups are not fenced because of them.
func (r *replay) claimLostFrames(info *groupReplay, h *header, linked bool) {
	if !linked {
		info.claims = append(info.claims, h.previous)
	}
	if h.kind == frameFill {
		return // a fill frame does not record the bounds of the group's log
	}
	info.regionsCleared = len(r.regions)
	for _, sequence := range info.claims {
		for _, region := range r.regions {
			if sequence >= region.firstLost && sequence <= region.lastLost {
				region.claimed[sequence] = true
			}
		}
	}
	info.claims = info.claims[:0]
}

// deferFill keeps a fill until the next frame of its group.
func (i *groupReplay) deferFill(h *header, locations []location, s *segment) {
	if !i.followsPendingFills(h) {
		i.pendingFills = nil
	}
	i.pendingFills = append(i.pendingFills, pendingFill{header: *h, locations: slices.Clone(locations), segment: s})
}

// followsPendingFills reports whether h directly follows the pending fills, with no lost frame in between.
func (i *groupReplay) followsPendingFills(h *header) bool {
	n := len(i.pendingFills)
	return n > 0 && i.pendingFills[n-1].header.sequence == h.previous
}

// matchPrior makes the log of a group end at index prior with term priorTerm, as a frame header says it did.
// Entries that the group lacks up to there are marked missing. If the entry at prior has another term, a lost
// frame has replaced an unknown number of entries, so everything above the commit index is marked missing.
//
// The same applies if the entry at prior is itself missing with an unknown term, and gap says that the group's
// previous frame is lost.
func (r *replay) matchPrior(g *Group, info *groupReplay, prior, priorTerm, commit uint64, gap bool) {
	if prior < g.mark.Index {
		return
	}
	g.index.truncate(prior)
	longer := prior > g.index.last
	if longer {
		info.cause = r.lastRegion()
		r.markMissingIfReplaced(g, commit, priorTerm)
	}
	for g.index.last < prior {
		g.index.push(location{})
	}
	if prior == g.mark.Index {
		return
	}
	p := g.index.at(prior)
	mayBeOverwritten := gap && !longer
	if p.term != priorTerm && (!p.missing() || mayBeOverwritten) {
		info.cause = r.lastRegion()
		r.markMissingFrom(g, max(commit, g.mark.Index)+1)
	}
	if p = g.index.at(prior); p.missing() {
		p.term = priorTerm
		g.index.set(prior, p)
	}
}

// markMissingIfReplaced handles lost frames that left a log at least as long as the present one, with last term
// lastTerm. If the present last term is the same, both logs are prefixes of one leader's log and nothing was
// replaced. Otherwise all uncommitted entries are marked missing.
func (r *replay) markMissingIfReplaced(g *Group, commit, lastTerm uint64) {
	if g.termAt(g.index.last) != lastTerm {
		r.markMissingFrom(g, max(commit, g.mark.Index)+1)
	}
}

// markMissingFrom marks the entries of a group from index on as missing.
func (r *replay) markMissingFrom(g *Group, index uint64) {
	for i := index; i <= g.index.last; i++ {
		g.index.set(i, location{})
	}
}
