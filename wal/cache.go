package wal

import (
	"sync/atomic"

	"go.etcd.io/raft/v3/raftpb"
)

// cacheEntryCost is what the cache charges for an entry besides its data.
const cacheEntryCost = 128

func cacheCost(e *raftpb.Entry) int64 { return cacheEntryCost + int64(len(e.GetData())) }

// cache bounds the recent entries that all groups keep in memory. The entries are stored in Group.cached; the
// cache records their order of arrival, to evict the oldest first. Only the appender uses it.
type cache struct {
	limit, bytes int64
	// queue has a record for each append of a group, oldest first from head on.
	queue []cacheRecord
	head  int
	// sweepAt is the length of the queue at which dead records are swept out.
	sweepAt int
	// published is bytes as of the last eviction. Any goroutine may read it.
	published atomic.Int64
}

// CacheBytes returns the size of the entries that the log keeps in memory.
func (l *privateLog) CacheBytes() int64 { return l.cache.published.Load() }

// cacheRecord stands for one append of a group, which ended at index last. It is dead once those entries have
// left the cache.
type cacheRecord struct {
	group *Group
	last  uint64
}

func (r cacheRecord) dead() bool {
	return len(r.group.cached) == 0 || r.last < r.group.cachedFirst
}

const cacheSweepMin = 1024

// spareSlotsMax is the most slots that a group keeps while it has nothing cached.
const spareSlotsMax = 16

// add caches new entries of a group. The caller holds g.mu and has truncated the cache at the first of them.
func (c *cache) add(g *Group, entries []*raftpb.Entry) {
	if len(g.cached) == 0 {
		g.cachedFirst = entries[0].GetIndex()
	}
	g.cached = append(g.cached, entries...)
	for _, e := range entries {
		c.bytes += cacheCost(e)
	}
	last := entries[len(entries)-1].GetIndex()
	c.queue = append(c.queue, cacheRecord{group: g, last: last})
}

// truncate drops what the group has cached from index on.
func (c *cache) truncate(g *Group, index uint64) {
	if len(g.cached) == 0 || index >= g.cachedFirst+uint64(len(g.cached)) {
		return
	}
	keep := 0
	if index > g.cachedFirst {
		keep = int(index - g.cachedFirst)
	}
	c.discount(g.cached[keep:])
	g.cached = g.cached[:keep]
}

// compact drops what the group has cached up to index.
func (c *cache) compact(g *Group, index uint64) {
	if len(g.cached) == 0 || index < g.cachedFirst {
		return
	}
	n := min(int(index+1-g.cachedFirst), len(g.cached))
	c.discount(g.cached[:n])
	g.cachedFirst += uint64(n)
	switch {
	case n < len(g.cached):
		g.cached = g.cached[n:]
	case cap(g.cached) <= spareSlotsMax:
		g.cached = g.cached[:0]
	default:
		g.cached = nil
	}
}

// discount subtracts entries from c.bytes and clears their slots for the garbage collector.
func (c *cache) discount(entries []*raftpb.Entry) {
	for _, e := range entries {
		c.bytes -= cacheCost(e)
	}
	clear(entries)
}

// mustEvict reports whether the entries of a record have to be evicted; see Group.SetEvictionHint.
func (c *cache) mustEvict(r cacheRecord) bool {
	return c.bytes > c.limit || r.last <= r.group.evictable.Load() ||
		c.bytes > c.limit/2 && r.last <= r.group.applied.Load()
}

// skippedMax is how many records one call of evict may skip.
const skippedMax = 16

// evict drops the oldest entries for which mustEvict holds, and locks each group that it changes. While the
// cache is more than a sixteenth full, a record that may stay moves to the end of the queue. Otherwise one
// entry of an idle group would block the eviction of a busy group's entries.
func (c *cache) evict() {
	for skipped := 0; c.head < len(c.queue); c.head++ {
		r := c.queue[c.head]
		if !r.dead() && c.mustEvict(r) {
			r.group.mu.Lock()
			c.compact(r.group, r.last)
			r.group.mu.Unlock()
		} else if !r.dead() {
			if c.bytes <= c.limit/16 || skipped == skippedMax {
				break
			}
			c.queue = append(c.queue, r)
			skipped++
		}
		c.queue[c.head] = cacheRecord{}
	}
	if len(c.queue) >= max(c.sweepAt, cacheSweepMin) {
		c.sweep()
	}
	c.published.Store(c.bytes)
}

// sweep moves the records that are alive to the front of the queue.
func (c *cache) sweep() {
	n := 0
	for _, r := range c.queue[c.head:] {
		if !r.dead() {
			c.queue[n] = r
			n++
		}
	}
	clear(c.queue[n:])
	c.queue, c.head = c.queue[:n], 0
	c.sweepAt = 2 * n
}
