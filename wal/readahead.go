package wal

import (
	"slices"
	"sync"
	"time"

	"go.etcd.io/raft/v3/raftpb"
)

// readAhead reads entries before raft asks for them. After a start, or while a member catches up, raft asks for
// old entries batch by batch, and processing a batch takes about as long as reading the next.
type readAhead struct {
	readers    sync.WaitGroup
	mu         sync.Mutex
	prefetches []*prefetch
	closed     bool
}

// prefetch is one batch of a group's entries that is being read ahead.
type prefetch struct {
	group uint64
	spans []span
	done  chan struct{} // closed when the fields below are set
	readResult
	expiry *time.Timer
}

// readResult is the outcome of reading spans.
type readResult struct {
	entries []*raftpb.Entry
	gone    bool // a segment was removed meanwhile
	err     error
}

// Limits on the memory of prefetches. A prefetch that is not claimed within prefetchTTL is dropped.
const (
	prefetchesMax    = 4
	prefetchBytesMax = 16 << 20
	prefetchTTL      = 10 * time.Second
)

// claim returns the entries of spans if exactly those were read ahead.
func (a *readAhead) claim(group uint64, spans []span) (readResult, bool) {
	a.mu.Lock()
	// If entries were committed since the prefetch started, raft asks for more than it holds, and it is
	// discarded.
	i := slices.IndexFunc(a.prefetches, func(p *prefetch) bool {
		return p.group == group && p.spans[0].firstIndex == spans[0].firstIndex
	})
	if i < 0 {
		a.mu.Unlock()
		return readResult{}, false
	}
	p := a.prefetches[i]
	a.prefetches = slices.Delete(a.prefetches, i, i+1)
	a.mu.Unlock()
	if !slices.EqualFunc(p.spans, spans, sameSpan) {
		return readResult{}, false
	}
	<-p.done
	p.expiry.Stop() // the timer keeps the entries in memory
	return p.readResult, p.err == nil && !p.gone
}

// sameSpan compares locations. An entry is never overwritten, so equal locations hold equal bytes.
func sameSpan(a, b span) bool {
	return a.segment == b.segment && a.firstIndex == b.firstIndex && slices.Equal(a.locations, b.locations)
}

// hasRoom reports whether start would accept another prefetch.
func (a *readAhead) hasRoom() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return len(a.prefetches) < prefetchesMax && !a.closed
}

// start reads spans of a group in the background, unless there are too many prefetches.
func (a *readAhead) start(l *Log, group uint64, spans []span) {
	p := &prefetch{group: group, spans: spans, done: make(chan struct{})}
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(a.prefetches) == prefetchesMax || a.closed {
		return
	}
	a.prefetches = append(a.prefetches, p)
	a.readers.Go(func() {
		p.readResult = l.readSpans(group, spans)
		p.expiry = time.AfterFunc(prefetchTTL, func() { a.drop(p) })
		close(p.done)
	})
}

func (a *readAhead) drop(p *prefetch) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.prefetches = slices.DeleteFunc(a.prefetches, func(other *prefetch) bool { return other == p })
}

// close drops all prefetches and waits for their goroutines.
func (a *readAhead) close() {
	a.mu.Lock()
	parts := a.prefetches
	a.prefetches, a.closed = nil, true
	a.mu.Unlock()
	a.readers.Wait()
	for _, p := range parts {
		p.expiry.Stop()
	}
}
