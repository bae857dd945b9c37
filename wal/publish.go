package wal

// publishSequences gives each group with a staged frame the sequence of its last frame, and flags groups that
// the superblock does not list.
func (l *Log) publishSequences() {
	for i := range l.staged {
		if g := l.staged[i].group; l.staged[i].header.kind != frameRemove {
			l.publishSequence(g)
			l.super.unlisted = l.super.unlisted || !l.super.listed[g.id]
		}
	}
}

func (l *Log) publishSequence(g *Group) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.sequence = g.tip.sequence
}

// publish makes a written frame visible.
func (l *Log) publish(f *stagedFrame) {
	g, h := f.group, &f.header
	l.dropLive(g, h)
	g.mu.Lock()
	defer g.mu.Unlock()
	g.state = h.state
	switch h.kind {
	case frameAppend:
		if f.mark != nil {
			l.publishMark(g, f)
		}
		if len(f.source.entries) > 0 {
			l.cache.truncate(g, h.first)
			g.index.truncate(h.first - 1)
			l.publishEntries(g, f)
			l.cache.add(g, f.source.entries)
		}
		g.visible = g.index.last
		if g.corruption != nil {
			g.updateCorruption(nil)
		}
	case frameCompact:
		g.mark.Index, g.mark.Term = h.base, h.baseTerm
		l.cache.compact(g, h.base)
		g.index.compact(h.base)
		if g.corruption != nil {
			g.updateCorruption(nil)
		}
	case frameFill:
		l.publishEntries(g, f)
		if g.corruption != nil {
			g.updateCorruption(nil)
		}
	case frameFence:
		l.publishFence(g, f)
	case frameRemove:
		l.cache.truncate(g, 0)
		g.clear()
	}
}

func (l *Log) publishMark(g *Group, f *stagedFrame) {
	l.cache.truncate(g, 0)
	g.mark, g.conf = *f.mark, f.source.conf
	g.index.reset(f.mark.Index)
}

// publishEntries points the index at the entries of a frame. Entries beyond the end of the index are new; the
// others fill a hole or have moved.
func (l *Log) publishEntries(g *Group, f *stagedFrame) {
	at := f.offset + frameHeaderBytes + alignUp(int64(f.header.headBytes), frameAlign)
	live := int64(0)
	for _, e := range f.source.entries {
		p := location{term: e.GetTerm(), offset: uint32(at), word: entryWord(e),
			segment: uint32(l.active.id)}
		if index := e.GetIndex(); index > g.index.last {
			g.index.push(p)
		} else {
			l.dropRange(g, index, index)
			g.index.set(index, p)
		}
		at += p.size()
		live += p.size()
	}
	g.bytes.Add(live)
	l.active.live.Add(live)
}

// dropLive subtracts the entries that a frame discards from the live bytes.
func (l *Log) dropLive(g *Group, h *header) {
	from, to := h.first, g.index.last
	switch {
	case h.kind == frameFill || h.kind == frameFence:
		return
	case h.kind == frameCompact:
		from, to = g.mark.Index+1, min(h.base, g.index.last)
	case h.kind == frameRemove || h.has(flagMark):
		from = g.mark.Index + 1
	case h.entries == 0:
		return
	}
	l.dropRange(g, from, to)
}

// dropRange subtracts the entries [from, to] from the live bytes of their group and their segments.
func (l *Log) dropRange(g *Group, from, to uint64) {
	var s *segment
	for i := from; i <= to; i++ {
		p := g.index.at(i)
		if p.missing() {
			continue
		}
		if s == nil || s.id != uint64(p.segment) {
			s = findSegment(l.segs.list, uint64(p.segment))
		}
		s.live.Add(-p.size())
		g.bytes.Add(-p.size())
	}
}

// publishFence raises or lifts a fence.
func (l *Log) publishFence(g *Group, f *stagedFrame) {
	if f.header.has(flagFence) {
		var cause *CorruptionError
		if g.corruption == nil {
			cause = &CorruptionError{Expected: "the log of an existing group",
				Found: "no log"}
		}
		g.setFence(true, f.source.floor)
		g.updateCorruption(cause)
		if g.rejoinedTerm == 0 {
			l.o.Logger.Warn("group fenced: its log may be missing acknowledged entries", "group", g.id)
		}
		return
	}
	g.setFence(false, 0)
	g.updateCorruption(nil)
	l.o.Logger.Info("group unfenced", "group", g.id, "last", g.visible)
}
