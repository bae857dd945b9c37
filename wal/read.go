package wal

import (
	"cmp"
	"fmt"
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
)

// readBytesMax bounds one read of a segment, unless a single entry is larger.
const readBytesMax = 4 << 20

// frameGapMax is the largest gap between two entries that one read may span.
const frameGapMax = 4 << 10

// span is a run of entries in one segment that is fetched with one read.
type span struct {
	segment    uint32
	from, to   int64
	firstIndex uint64
	locations  []location
}

// Entries returns the entries in [lo, hi), limited to maxBytes of encoded size, but at least one entry. The
// caller owns the slice, but must not modify the entries. Recent entries come from the cache. Older ones are
// read from disk, at most 4 MiB at a time, and verified.
//
// It returns raft.ErrCompacted if lo is below FirstIndex, raft.ErrUnavailable if hi is above LastIndex+1, and a
// *CorruptionError if an entry on disk does not verify.
func (g *Group) Entries(lo, hi, maxBytes uint64) ([]*raftpb.Entry, error) {
	for {
		entries, spans, err := g.lookup(lo, hi, maxBytes)
		if err != nil || len(spans) == 0 {
			return entries, err
		}
		r, ok := g.log.ahead.claim(g.id, spans)
		if !ok {
			r = g.log.readSpans(g.id, spans)
		}
		if r.err == nil && !r.gone {
			g.readAheadFrom(lo+uint64(len(r.entries)), hi, maxBytes)
		}
		if r.err != nil || !r.gone {
			return r.entries, r.err
		}
		// A segment was removed after the lookup. Its entries were compacted or moved, so the next lookup
		// differs.
	}
}

// NextConfChange returns the index of the first entry in [lo, hi) that is not of type EntryNormal, or hi if there is
// none. It does not read the disk. A missing entry is treated as a configuration change.
func (g *Group) NextConfChange(lo, hi uint64) uint64 {
	g.mu.RLock()
	defer g.mu.RUnlock()
	for i := lo; i < hi; i++ {
		if i <= g.mark.Index || i > g.visible || g.index.at(i).missing() || wordType(g.index.at(i).word) != raftpb.EntryNormal {
			return i
		}
	}
	return hi
}

// readAheadFrom starts to read the next batch of a range that maxBytes has split.
func (g *Group) readAheadFrom(lo, hi, maxBytes uint64) {
	if lo >= hi || maxBytes > prefetchBytesMax || g.log.o.Inline || !g.log.ahead.hasRoom() {
		return
	}
	if _, spans, err := g.lookup(lo, hi, maxBytes); err == nil && len(spans) > 0 {
		g.log.ahead.start(g.log, g.id, spans)
	}
}

// lookup returns either cached entries or the spans to read.
func (g *Group) lookup(lo, hi, maxBytes uint64) ([]*raftpb.Entry, []span, error) {
	g.mu.RLock()
	defer g.mu.RUnlock()
	switch {
	case lo <= g.mark.Index:
		return nil, nil, raft.ErrCompacted
	case hi > g.visible+1:
		return nil, nil, raft.ErrUnavailable
	case lo >= hi:
		return nil, nil, nil
	}
	if len(g.cached) > 0 && lo >= g.cachedFirst {
		from := g.cached[lo-g.cachedFirst : hi-g.cachedFirst]
		return slices.Clone(from[:limitEntries(from, maxBytes)]), nil, nil
	}
	bytes, end := uint64(0), lo
	for ; end < hi; end++ {
		bytes += uint64(g.index.at(end).size())
		if end > lo && bytes > maxBytes {
			break
		}
	}
	return nil, g.spansOf(lo, end), nil
}

// spansOf returns the spans of entries [lo, hi). The caller holds mu or is the appender.
func (g *Group) spansOf(lo, hi uint64) []span {
	locations := make([]location, 0, hi-lo)
	var spans []span
	for i := lo; i < hi; i++ {
		p := g.index.at(i)
		locations = append(locations, p)
		n := len(spans)
		if n > 0 && spans[n-1].canInclude(p) {
			spans[n-1].to = int64(p.offset) + p.size()
			spans[n-1].locations = locations[spans[n-1].firstIndex-lo:]
			continue
		}
		spans = append(spans, span{segment: p.segment, from: int64(p.offset),
			to: int64(p.offset) + p.size(), firstIndex: i, locations: locations[i-lo:]})
	}
	return spans
}

// canInclude reports whether the read of the span can be extended to an entry.
func (s *span) canInclude(p location) bool {
	from := int64(p.offset)
	return s.segment == p.segment && from >= s.to && from-s.to <= frameGapMax &&
		from+p.size()-s.from <= readBytesMax
}

func limitEntries(entries []*raftpb.Entry, maxBytes uint64) int {
	bytes := uint64(0)
	for i, e := range entries {
		bytes += uint64(entryBytes(len(e.GetData())))
		if i > 0 && bytes > maxBytes {
			return i
		}
	}
	return len(entries)
}

// readSpans reads the entries of spans.
func (l *Log) readSpans(group uint64, spans []span) (r readResult) {
	l.reads.Add(1)
	entries := 0
	for i := range spans {
		entries += len(spans[i].locations)
	}
	r.entries = make([]*raftpb.Entry, 0, entries)
	for i := range spans {
		s := l.segment(spans[i].segment)
		if s == nil {
			return readResult{gone: true, err: l.usableForReads()}
		}
		var err error
		r.entries, err = s.read(group, &spans[i], r.entries)
		if err = cmp.Or(err, s.release()); err != nil {
			return readResult{err: err}
		}
	}
	return r
}

// segment returns a segment with a reference for the caller, or nil if it is gone.
func (l *Log) segment(id uint32) *segment {
	l.segs.RLock()
	defer l.segs.RUnlock()
	if s := findSegment(l.segs.list, uint64(id)); s != nil && s.acquire() {
		return s
	}
	return nil
}

func findSegment(list []*segment, id uint64) *segment {
	for i := len(list) - 1; i >= 0; i-- {
		if list[i].id == id {
			return list[i]
		}
	}
	return nil
}

// packed returns a buffer to copy the data of the span's entries to, or nil if they make up at least half of the span. Without
// the copy, a few small entries would keep the bytes of other groups between them in memory.
func (s *span) packed() []byte {
	size := int64(0)
	for _, p := range s.locations {
		size += p.size()
	}
	if 2*size >= s.to-s.from {
		return nil
	}
	return make([]byte, 0, size)
}

// read reads one span and appends its entries.
func (s *segment) read(group uint64, sp *span, entries []*raftpb.Entry) ([]*raftpb.Entry, error) {
	buf := make([]byte, sp.to-sp.from)
	if _, err := s.file.ReadAt(buf, sp.from); err != nil {
		return nil, fmt.Errorf("wal: read segment %d at offset %d: %w", s.id, sp.from, err)
	}
	packed := sp.packed()
	n := len(sp.locations)
	slab := make([]raftpb.Entry, n)
	words := make([]uint64, 2*n)
	types := make([]raftpb.EntryType, n)
	for i, p := range sp.locations {
		at := int64(p.offset) - sp.from
		word, term, size := entryAt(buf[at:], s.salt, int64(p.offset))
		index := sp.firstIndex + uint64(i)
		if size == 0 || word != p.word || term != p.term {
			return nil, &CorruptionError{File: segmentName(s.id), Offset: int64(p.offset), Group: group,
				FirstIndex: index, LastIndex: index, Floor: index,
				Expected: fmt.Sprintf("entry of term %d with %d bytes", p.term, wordBytes(p.word)),
				Found:    "a checksum mismatch"}
		}
		e := &slab[i]
		words[2*i], words[2*i+1], types[i] = term, index, wordType(word)
		e.Term, e.Index, e.Type = &words[2*i], &words[2*i+1], &types[i]
		if word&entryPresent != 0 {
			from := at + entryHeaderBytes
			to := from + int64(wordBytes(word))
			e.Data = buf[from:to:to]
			if packed != nil {
				start := len(packed)
				packed = append(packed, e.Data...)
				e.Data = packed[start:len(packed):len(packed)]
			}
		}
		entries = append(entries, e)
	}
	return entries, nil
}
