package main

import (
	"cmp"
	"strings"

	"github.com/tidwall/btree"
)

// consumerGroup delivers each stream entry to one of its consumers, and tracks the delivery until it is acknowledged.
type consumerGroup struct {
	lastID    streamID // ID of the last delivered entry
	read      int64    // number of entries ever added up to lastID, or unknownCount
	consumers btree.Map[string, consumer]

	// Unacknowledged deliveries, indexed by ID and by consumer.
	pending    *btree.BTreeG[delivery]
	byConsumer *btree.BTreeG[delivery]
}

const unknownCount = -1

type consumer struct {
	seenAt  int64 // when it last read or claimed entries
	pending int
}

// delivery records a pending entry's consumer, last delivery time and delivery count.
type delivery struct {
	id        streamID
	consumer  string
	at, count int64
}

func newConsumerGroup(lastID streamID, read int64) *consumerGroup {
	return &consumerGroup{lastID: lastID, read: read,
		pending: newTree(func(a, b delivery) bool { return a.id.isBefore(b.id) }),
		byConsumer: newTree(func(a, b delivery) bool {
			return cmp.Or(strings.Compare(a.consumer, b.consumer), a.id.compare(b.id)) < 0
		})}
}

// Copy returns a copy-on-write clone in constant time. btree calls it before modifying a shared node of stream.groups, so a group
// returned by GetMut is safe to modify.
func (g *consumerGroup) Copy() *consumerGroup {
	return &consumerGroup{g.lastID, g.read, *g.consumers.Copy(), g.pending.Copy(), g.byConsumer.Copy()}
}

// touch updates a consumer's last activity time, creating the consumer if necessary.
func (g *consumerGroup) touch(name string, now int64) {
	c, _ := g.consumers.Get(name)
	g.consumers.Set(name, consumer{now, c.pending})
}

// assign records a delivery, replacing any earlier delivery of the same entry.
func (g *consumerGroup) assign(d delivery) {
	if before, ok := g.pending.Set(d); ok {
		g.release(before)
	}
	g.byConsumer.Set(d)
	g.countPending(d.consumer, 1)
}

// acknowledge removes id from the pending entries and reports whether it was pending.
func (g *consumerGroup) acknowledge(id streamID) bool {
	d, ok := g.pending.Delete(delivery{id: id})
	if ok {
		g.release(d)
	}
	return ok
}

func (g *consumerGroup) release(d delivery) {
	g.byConsumer.Delete(d)
	g.countPending(d.consumer, -1)
}

func (g *consumerGroup) countPending(name string, more int) {
	c, _ := g.consumers.Get(name)
	g.consumers.Set(name, consumer{c.seenAt, c.pending + more})
}

func (g *consumerGroup) each(ids idRange, f func(delivery) bool) {
	g.pending.Ascend(delivery{id: ids.first}, func(d delivery) bool { return !ids.last.isBefore(d.id) && f(d) })
}

func (g *consumerGroup) eachOf(name string, ids idRange, f func(delivery) bool) {
	g.byConsumer.Ascend(delivery{id: ids.first, consumer: name}, func(d delivery) bool {
		return d.consumer == name && !ids.last.isBefore(d.id) && f(d)
	})
}

func (s *stream) advance(g *consumerGroup, id streamID) {
	if g.read != unknownCount && !s.hasGapFrom(id) {
		g.read++
	} else if s.added > 0 {
		g.read = s.addedUpTo(id)
	}
	g.lastID = id
}

// lag returns how many entries a group has not read, or nil if removed entries make that unknown.
func (s *stream) lag(g *consumerGroup) any {
	read := g.read
	if read == unknownCount || s.added == 0 || s.hasGapFrom(g.lastID) {
		if read = s.addedUpTo(g.lastID); read == unknownCount {
			return nil
		}
	}
	return s.added - read
}

// hasGapFrom reports whether XDEL has removed an entry at or after both id and the stream's first entry.
func (s *stream) hasGapFrom(id streamID) bool {
	first, _ := s.ends()
	return s.length > 0 && !s.lastDeleted.isBefore(first.id) && !s.lastDeleted.isBefore(id)
}

// addedUpTo returns the number of entries ever added up to id. It returns unknownCount unless id is at either end of the stream.
func (s *stream) addedUpTo(id streamID) int64 {
	switch first, _ := s.ends(); {
	case s.added == 0, id == s.lastID, s.length == 0 && id.isBefore(s.lastID):
		return s.added
	case s.length == 0, first.id.isBefore(id), s.hasGapFrom(lowestID):
		return unknownCount
	default:
		return s.added - int64(s.length) + int64(boolToInt(id == first.id))
	}
}

func (g *consumerGroup) write(out *writer) {
	out.id(g.lastID)
	out.uvarint(uint64(g.read))
	out.uvarint(uint64(g.consumers.Len()))
	g.consumers.Scan(func(name string, c consumer) bool {
		out.text(name)
		out.uvarint(uint64(c.seenAt))
		out.uvarint(uint64(c.pending))
		g.eachOf(name, allIDs, func(d delivery) bool {
			out.id(d.id)
			out.uvarint(uint64(d.at))
			out.uvarint(uint64(d.count))
			return out.err == nil
		})
		return out.err == nil
	})
}

func readGroup(in *reader) *consumerGroup {
	g := newConsumerGroup(in.id(), int64(in.uvarint()))
	for consumers := in.uvarint(); consumers > 0 && in.err == nil; consumers-- {
		name := in.text()
		g.touch(name, int64(in.uvarint()))
		for pending := in.uvarint(); pending > 0 && in.err == nil; pending-- {
			g.assign(delivery{in.id(), name, int64(in.uvarint()), int64(in.uvarint())})
		}
	}
	return g
}
