package watch

import (
	"bytes"
	"sync/atomic"
	"time"

	"github.com/connectraft/connect/internal/typed/footprint"
	"github.com/connectraft/connect/node"
)

// read is a watched query, shared by all of its watchers in a group.
type read struct {
	feed       *feed
	id         uint64
	query      []byte
	asked      []byte // passed to the node: the query or its ticket
	isVolatile bool
	footprint  footprint.Read
	took       atomic.Int64 // duration of the last execution in ns, or 0
	spans      atomic.Int64 // number of spans in footprint

	// Guarded by hub.mu:
	subscribers []*subscriber // empty once the read is removed
	answer      *Answer       // nil before the first execution
	index       uint64        // log index of the last execution
	counted     int64         // size of the response and footprint, as included in Stats.Bytes
	tag         uint64        // identifies the proxy's upstream watch, or 0
	notifiedAt  time.Time     // when a proxy last notified the watchers

	isDue bool // the read is in round.due; owned by notifier.run
}

// readSize returns the accounted size of a read, excluding its response and footprint. The query is stored twice, once as a map
// key.
func bytesOfRead(query []byte) int64 { return readBytes + 2*int64(len(query)) }

func (f *feed) addReadLocked(query []byte) *read {
	h := f.hub
	h.mu.lastRead++
	r := &read{feed: f, id: h.mu.lastRead, query: bytes.Clone(query), asked: ticket(h.mu.lastRead), isVolatile: h.options.IsVolatile(query)}
	if h.isOnDisk.Load() { // the node may read from a view of the state, bypassing Hook.RunRead
		r.asked = r.query
		r.took.Store(int64(diskRun))
	}
	r.footprint.OnStale = func() { f.staleOne(r) }
	f.reads[string(query)] = r
	f.news.Lock()
	f.news.byID[r.id] = r
	f.news.Unlock()
	h.mu.Reads++
	h.mu.Bytes += bytesOfRead(query)
	return r
}

func (r *read) dropLocked() {
	f, h := r.feed, r.feed.hub
	r.footprint.Drop()
	r.unsubscribeLocked()
	delete(f.reads, string(r.query))
	f.news.Lock()
	delete(f.news.byID, r.id)
	f.news.Unlock()
	h.mu.Reads--
	h.mu.Bytes -= bytesOfRead(r.query) + r.counted
	r.answer = nil
	if len(f.reads) == 0 {
		h.stopFeedLocked(f)
	}
}

func (r *read) endLocked(err error) {
	for len(r.subscribers) > 0 {
		r.subscribers[len(r.subscribers)-1].endLocked(err)
	}
}

// serveLocked queues the current response for new watchers, unless they were canceled.
func (r *read) serveLocked(joiners []*subscriber) {
	for _, s := range joiners {
		if s.read == r {
			s.isServed = true
			s.markLocked(true)
		}
	}
}

// publishLocked records the result of an execution, and returns the number of watchers notified.
func (r *read) publishLocked(result node.Result, err error) (marked int) {
	h := r.feed.hub
	if len(r.subscribers) == 0 {
		return 0
	}
	if err != nil {
		r.endLocked(err)
		return 0
	}
	h.mu.Runs++
	r.index = result.Index
	size := answerForms*int64(len(result.Answer)) + spanBytes*r.spans.Load()
	if h.mu.Bytes+size-r.counted > h.options.Bytes {
		h.mu.Refused += uint64(len(r.subscribers))
		r.endLocked(h.noMemory())
		return 0
	}
	h.mu.Bytes, r.counted = h.mu.Bytes+size-r.counted, size
	if r.answer != nil && bytes.Equal(r.answer.Bytes, result.Answer) {
		return 0
	}
	r.answer = &Answer{Bytes: append([]byte{}, result.Answer...)} // not nil, and without spare capacity
	for _, s := range r.subscribers {
		if s.isServed && s.markLocked(true) {
			marked++
		}
	}
	return marked
}
