package watch

import (
	"bytes"
	"sync/atomic"
	"time"

	"github.com/connectraft/connect/internal/typed/footprint"
	"github.com/connectraft/connect/node"
)

// read is a distinct read of a group that is followed.
type read struct {
	feed       *feed
	id         uint64
	query      []byte
	asked      []byte // what the node is asked: the query, or its ticket
	isVolatile bool
	footprint  footprint.Read
	took       atomic.Int64 // how long its last run took, in ns; 0 = it has not run
	spans      atomic.Int64 // of its footprint

	// Guarded by the lock of the hub:
	subscribers []*subscriber // none = the read is not followed any more
	answer      *Answer       // nil until it has run
	index       uint64        // of its last run
	counted     int64         // the bytes of its answer and its footprint in Stats.Bytes
	tag         uint64        // of a proxy's subscription for this read, or 0
	notifiedAt  time.Time     // when a proxy last marked its subscribers

	isDue bool // it is in feed.due; owned by feed.run
}

// bytesOfRead is the memory that a read is counted with, without its answer and its footprint. The query is also the key of a map.
func bytesOfRead(query []byte) int64 { return readBytes + 2*int64(len(query)) }

// addReadLocked adds a read that is about to get its first subscriber.
func (f *feed) addReadLocked(query []byte) *read {
	h := f.hub
	h.mu.lastRead++
	r := &read{feed: f, id: h.mu.lastRead, query: bytes.Clone(query), asked: ticket(h.mu.lastRead), isVolatile: h.options.IsVolatile(query)}
	if h.isOnDisk.Load() { // the node may answer from a view of the state, and then does not call machine.Query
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

// dropLocked removes a read that has lost its last subscriber.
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

// endLocked ends all subscribers of the read with an error.
func (r *read) endLocked(err error) {
	for len(r.subscribers) > 0 {
		r.subscribers[len(r.subscribers)-1].endLocked(err)
	}
}

// serveLocked gives the current answer to new subscribers, unless they have left the read.
func (r *read) serveLocked(joiners []*subscriber) {
	for _, s := range joiners {
		if s.read == r {
			s.isServed = true
			s.markLocked(true)
		}
	}
}

// publishLocked takes the outcome of a run, and returns how many subscribers it has marked.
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
