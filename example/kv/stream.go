package main

import (
	"errors"
	"slices"

	"github.com/tidwall/btree"

	"github.com/connectraft/connect/example/kv/internal/sorted"
)

// stream is a Redis stream: entries ordered by ID, and their consumer groups. Unlike other collections, it can exist while empty.
// As in Redis, only changes to its entries affect WATCH.
type stream struct {
	collectionMeta
	exists bool
	blocks sorted.Map[string, block] // by the sortKey of their first ID
	length int

	lastID      streamID // new entries must have a higher ID
	lastDeleted streamID // the highest ID that XDEL has removed
	added       int64    // total number of entries ever added

	groups btree.Map[string, *consumerGroup]
}

// entry is an immutable stream entry.
type entry struct {
	id     streamID
	fields []string // alternating names and values
}

func (e entry) bytes() int {
	n := idBytesMax
	for _, text := range e.fields {
		n += len(text)
	}
	return n
}

// block is a run of consecutive entries, and the unit of approximate (~) trimming. Copies of a stream share the entries' backing
// arrays, so the arrays are append-only and at most one copy has spare capacity.
type block struct {
	ids     idRange // first and last ID ever added
	entries []entry // never empty
	added   int     // number of entries ever added
	bytes   int     // total size of the fields and values ever added
}

// Block size limits, which approximate Redis's defaults.
const (
	blockEntriesMax = 100
	blockBytesMax   = 4096
)

func (b block) search(id streamID) (int, bool) {
	return slices.BinarySearchFunc(b.entries, id, func(e entry, id streamID) int { return e.id.compare(id) })
}

func (*stream) kind() kind        { return streamKind }
func (*stream) empty() collection { return new(stream) }

// size returns 1 for an existing stream, even an empty one, because collections of size 0 are deleted.
func (s *stream) size() int { return boolToInt(s.exists) }

func (s *stream) copy() collection {
	c := *s
	c.groups, c.blocks = *s.groups.Copy(), *s.blocks.Copy()
	if _, last, ok := c.blocks.Max(); ok {
		last.entries = slices.Clip(last.entries)
		c.setBlock(last)
	}
	return &c
}

func (s *stream) setBlock(b block) { s.blocks.Set(b.ids.first.sortKey(), b) }

func newTree[T any](less func(a, b T) bool) *btree.BTreeG[T] {
	return btree.NewBTreeGOptions(less, btree.Options{NoLocks: true})
}

func (s *stream) blockCount() int { return s.blocks.Len() }

// add appends an entry, whose ID is higher than lastID.
func (s *stream) add(e entry) {
	b, bytes := block{ids: idRange{first: e.id}}, e.bytes()-idBytesMax
	if s.length > 0 {
		if _, last, _ := s.blocks.Max(); last.added < blockEntriesMax && last.bytes+bytes < blockBytesMax {
			b = last
		} else { // clip the full block: it becomes the tail again if later blocks are removed
			last.entries = slices.Clip(last.entries)
			s.setBlock(last)
		}
	}
	s.setBlock(block{idRange{b.ids.first, e.id}, append(b.entries, e), b.added + 1, b.bytes + bytes})
	s.lastID = e.id
	s.length++
	s.added++
	s.changes++
}

// blockOf returns the last block that starts at or before id, or the zero block.
func (s *stream) blockOf(id streamID) (found block) {
	s.blocks.Descend(id.sortKey(), func(_ string, b block) bool {
		found = b
		return false
	})
	return found
}

func (s *stream) get(id streamID) (entry, bool) {
	b := s.blockOf(id)
	if i, ok := b.search(id); ok {
		return b.entries[i], true
	}
	return entry{}, false
}

func (s *stream) remove(id streamID) bool {
	b := s.blockOf(id)
	i, ok := b.search(id)
	if ok {
		s.shrink(b, slices.Clip(slices.Concat(b.entries[:i], b.entries[i+1:])))
	}
	return ok
}

// shrink replaces b's entries with the subset left, and deletes the block if that is empty.
func (s *stream) shrink(b block, left []entry) {
	s.length -= len(b.entries) - len(left)
	s.changes++
	if b.entries = left; len(left) == 0 {
		s.blocks.Delete(b.ids.first.sortKey())
	} else {
		s.setBlock(b)
	}
}

// ends returns the first and last entry, or zero values if the stream is empty.
func (s *stream) ends() (first, last entry) {
	if s.length == 0 {
		return first, last
	}
	_, oldest, _ := s.blocks.Min()
	_, newest, _ := s.blocks.Max()
	return oldest.entries[0], newest.entries[len(newest.entries)-1]
}

func (s *stream) hasAfter(id streamID) bool {
	_, last := s.ends()
	return id.isBefore(last.id)
}

// each calls f for each entry in ids, until f returns false.
func (s *stream) each(ids idRange, isReversed bool, f func(entry) bool) {
	if s.length == 0 {
		return
	}
	from, walk, order := ids.first, s.blocks.Ascend, slices.All[[]entry]
	if isReversed {
		from, walk, order = ids.last, s.blocks.Descend, slices.Backward[[]entry]
	}
	walk(s.blockOf(from).ids.first.sortKey(), func(_ string, b block) bool {
		for _, e := range order(b.entries) {
			isEarly, isLate := e.id.isBefore(ids.first), ids.last.isBefore(e.id)
			if isReversed {
				isEarly, isLate = isLate, isEarly
			}
			if isLate || !isEarly && !f(e) {
				return false
			}
		}
		return true
	})
}

func (s *stream) write(out *writer) {
	out.id(s.lastID)
	out.id(s.lastDeleted)
	out.uvarint(uint64(s.added))
	out.uvarint(uint64(s.blockCount()))
	s.blocks.Scan(func(_ string, b block) bool {
		b.write(out)
		return out.err == nil
	})
	out.uvarint(uint64(s.groups.Len()))
	s.groups.Scan(func(name string, g *consumerGroup) bool {
		out.text(name)
		g.write(out)
		return out.err == nil
	})
}

func (s *stream) read(in *reader) {
	s.exists, s.lastID, s.lastDeleted, s.added = true, in.id(), in.id(), int64(in.uvarint())
	for count := in.uvarint(); count > 0 && in.err == nil; count-- {
		b := readBlock(in)
		s.setBlock(b)
		s.length += len(b.entries)
	}
	for count := in.uvarint(); count > 0 && in.err == nil; count-- {
		name := in.text()
		s.groups.Set(name, readGroup(in))
	}
}

func (b block) write(out *writer) {
	out.id(b.ids.first)
	out.id(b.ids.last)
	out.uvarint(uint64(b.added))
	out.uvarint(uint64(b.bytes))
	out.uvarint(uint64(len(b.entries)))
	for _, e := range b.entries {
		out.id(e.id)
		out.uvarint(uint64(len(e.fields)))
		for _, text := range e.fields {
			out.text(text)
		}
	}
}

func readBlock(in *reader) block {
	b := block{ids: idRange{in.id(), in.id()}, added: int(in.uvarint()), bytes: int(in.uvarint())}
	for count := in.uvarint(); count > 0 && in.err == nil; count-- {
		e := entry{id: in.id()}
		for fields := in.uvarint(); fields > 0 && in.err == nil; fields-- {
			e.fields = append(e.fields, in.text())
		}
		b.entries = append(b.entries, e)
	}
	if b.entries = slices.Clip(b.entries); len(b.entries) == 0 {
		in.fail(errors.New("stream contains an empty block"))
	}
	return b
}
