// Package watch tells clients when the answer of a read changes, whatever their protocol. docs/follow.md is the manual.
//
// A subscriber is one client's interest in one read ("follower" is raft's word). Subscribers of the same encoded read share it:
//
//	apply stage ── stale reads ── feed: runs them, compares ── subscribers ── Outbox ── the writer of a connection
//	machine.go                    feed.go                                     outbox.go
//
// A group with subscribers has a feed, with two goroutines: one runs reads, and one confirms with the leader that this node is up to
// date (confirm.go). A subscriber has neither a goroutine nor a queue. It is only marked in its outbox, and gets the newest answer when
// the connection has room. So a client that does not read holds no old answers here.
//
// The reads are ordinary reads of package node, which knows nothing of subscribers. A node without a current replica of a shard
// gets the answers from the hub of the shard's leader instead (proxy.go, source.go).
package watch

import (
	"context"
	"fmt"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/connectraft/connect/internal/raft/peerrpc"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/statemachine"
)

// Options configure a Hub.
type Options struct {
	Subscribers     int   // how many there may be
	Bytes           int64 // bounds the memory of subscribers, reads and answers
	ElectionTimeout time.Duration
	// IsVolatile reports whether a read may change without a command. Such a read runs at each confirmation too.
	IsVolatile func(query []byte) bool
	// Generation returns the generation of the node. It is called only for a group that has a leader.
	Generation func() string
	// Dispatcher returns the dispatcher of a shard, or nil for any other group. Peers carries the frames of proxied watches.
	Dispatcher func(group uint64) *node.Group
	Peers      *peerrpc.Exchange
	// Owns reports whether a read from a peer's proxy belongs to a shard.
	Owns func(group uint64, query []byte) bool
}

// Hub has the subscribers of one server.
type Hub struct {
	options  Options
	isOnDisk atomic.Bool                      // the machines of the service are durable
	feeds    atomic.Pointer[map[uint64]*feed] // by group; replaced under mu, so that the apply stages need no lock
	ended    sync.WaitGroup                   // the goroutines of the feeds

	// mu guards the outboxes, the subscribers, and the reads of the feeds too. No apply stage takes it.
	mu struct {
		sync.Mutex
		Stats
		isClosed bool
		sources  map[sourceKey]*source
		lastRead uint64 // the id of the newest read
		work     budget // of the time that all feeds take together
	}
}

// Stats are the figures of a Hub.
type Stats struct {
	Subscribers int
	Reads       int   // distinct reads that are followed
	Bytes       int64 // counted against Options.Bytes

	// Since the start:
	Runs    uint64 // of reads
	Sent    uint64 // answers that subscribers have taken
	Refused uint64 // subscribers that a limit has refused or ended
}

// How memory is counted.
const (
	answerForms     = 3   // times its bytes for an answer: its JSON is taken to be twice as large
	spanBytes       = 160 // for each key or range in the footprint of a read
	subscriberBytes = 256
	readBytes       = 512
)

// New makes a hub without subscribers. It serves the groups whose machines come from [Hub.Watch].
func New(o Options) *Hub {
	if o.Dispatcher == nil {
		o.Dispatcher = func(uint64) *node.Group { return nil }
	}
	h := &Hub{options: o}
	h.mu.sources = map[sourceKey]*source{}
	h.feeds.Store(&map[uint64]*feed{})
	if o.Peers != nil {
		o.Peers.OnShardLeaderChange = h.checkOrigin
	}
	return h
}

// Stats returns the present figures.
func (h *Hub) Stats() Stats {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.mu.Stats
}

// Limits returns Options.Subscribers and Options.Bytes.
func (h *Hub) Limits() (subscribers int, bytes int64) { return h.options.Subscribers, h.options.Bytes }

// Close ends all subscribers with node.ErrClosed, and refuses new ones.
func (h *Hub) Close() {
	h.mu.Lock()
	h.mu.isClosed = true
	for _, s := range h.mu.sources {
		s.cancel()
	}
	for _, f := range *h.feeds.Load() {
		f.endLocked(node.ErrClosed)
	}
	h.mu.Unlock()
	h.ended.Wait()
}

// admitLocked returns an error if there is no room for one more subscriber, who needs so many bytes.
func (h *Hub) admitLocked(bytes int64) error {
	switch {
	case h.mu.Subscribers >= h.options.Subscribers:
		h.mu.Refused++
		return fmt.Errorf("%w: this node has reached limits.subscribers (%d watchers)", statemachine.ErrWatchLimit, h.mu.Subscribers)
	case h.mu.Bytes+bytes > h.options.Bytes:
		h.mu.Refused++
		return h.noMemory()
	}
	return nil
}

func (h *Hub) noMemory() error {
	return fmt.Errorf("%w: watches and their responses would exceed limits.subscribed_bytes (%d bytes)", statemachine.ErrWatchLimit,
		h.options.Bytes)
}

// feedOf returns the feed of a group, or nil if it has no subscriber.
func (h *Hub) feedOf(group uint64) *feed { return (*h.feeds.Load())[group] }

// startFeedLocked gives a group a feed.
func (h *Hub) startFeedLocked(g *node.Group) *feed {
	f := &feed{hub: h, group: g, wake: make(chan struct{}, 1), joined: make(chan struct{}, 1), reads: map[string]*read{}}
	f.ctx, f.cancel = context.WithCancel(context.Background())
	f.news.byID = map[uint64]*read{}
	f.confirmedAt = time.Now()
	if dispatcher := h.options.Dispatcher(g.ID()); dispatcher != nil {
		f.bindLocked(dispatcher)
		h.ended.Go(f.monitor)
	}
	feeds := maps.Clone(*h.feeds.Load())
	feeds[g.ID()] = f
	h.feeds.Store(&feeds)
	if f.upstream != nil {
		h.ended.Go(f.runProxy)
		return f
	}
	h.ended.Go(f.run)
	h.ended.Go(f.confirm)
	return f
}

// stopFeedLocked ends a feed that has lost its last read.
func (h *Hub) stopFeedLocked(f *feed) {
	f.cancel()
	feeds := maps.Clone(*h.feeds.Load())
	delete(feeds, f.group.ID())
	h.feeds.Store(&feeds)
}

func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
