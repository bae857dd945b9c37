package watch

import (
	"bytes"
	"sync/atomic"
	"time"

	"github.com/connectraft/connect/internal/state/footprint"
	"github.com/connectraft/connect/node"
)

// read is a watched query, shared by all of its watchers in a group.
type read struct {
	notifier *notifier
	id       uint64
	key      string // in notifier.reads
	query    []byte
	line     *line  // nil unless the notifier grants turns
	request  []byte // passed to the node: the query or its ticket
	// isVolatile is set if the response may change without a command, so that the read runs at each
	// confirmation too. That is assumed for all RESP reads; a typed read must declare it.
	isVolatile bool
	isFeed     bool // the consumers fetch a page after each notification
	footprint  footprint.Read
	took       atomic.Int64 // duration of the last execution in ns, or 0
	spans      atomic.Int64 // number of spans in footprint

	// Guarded by hub.mu:
	watchers   []*watcher // empty once the read is removed
	response   *Response  // nil before the first execution
	index      uint64     // log index of the last execution
	accounted  int64      // size of the response and footprint, as included in hub.mu.Bytes
	tag        uint64     // identifies the proxy's upstream watch, or 0
	notifiedAt time.Time  // when a proxy last notified the watchers

	// The last result, and the range of the results from previousIndex on, if the notifier grants turns.
	// Guarded by hub.mu.
	available, lowest, highest int
	previousIndex              uint64

	isDue bool // the read is in round.due or postponed; owned by notifier.run
}

// readSize returns the accounted size of a read, excluding its response and footprint. The query is stored twice, once as a map
// key.
func readSize(query []byte) int64 { return readBytes + 2*int64(len(query)) }

func (n *notifier) addReadLocked(key string, query []byte) *read {
	h := n.hub
	h.mu.lastReadID++
	d := h.options.Commands.DeclarationOf(query)
	r := &read{notifier: n, key: key, id: h.mu.lastReadID, query: bytes.Clone(query), request: ticket(h.mu.lastReadID),
		isVolatile: d == nil || d.IsVolatile, isFeed: d.IsFeed()}
	if h.isOnDisk.Load() { // the node may read from a view of the state, bypassing Hook.RunRead
		r.request = r.query
		r.took.Store(int64(diskReadCost))
	}
	r.footprint.OnStale = func() { n.invalidate(r) }
	n.reads[key] = r
	n.changes.Lock()
	n.changes.byID[r.id] = r
	n.changes.Unlock()
	h.mu.Reads++
	h.mu.Bytes += readSize(query)
	return r
}

func (r *read) dropLocked() {
	n, h := r.notifier, r.notifier.hub
	r.footprint.Drop()
	r.cancelUpstreamLocked()
	delete(n.reads, r.key)
	n.changes.Lock()
	delete(n.changes.byID, r.id)
	n.changes.Unlock()
	h.mu.Reads--
	h.mu.Bytes -= readSize(r.query) + r.accounted
	r.response = nil
	if len(n.reads) == 0 {
		h.stopNotifierLocked(n)
	}
}

// notifyCost returns the cost of notifying a number of watchers.
func (r *read) notifyCost(watchers int) time.Duration {
	if r.isFeed {
		return time.Duration(watchers) * r.notifier.hub.feedSendCost()
	}
	return time.Duration(watchers) * sendCost
}

func (r *read) failLocked(err error) {
	for len(r.watchers) > 0 {
		r.watchers[len(r.watchers)-1].failLocked(err)
	}
}

// serveLocked queues the current response for new watchers, unless they were canceled. The first
// response of a waiter must tell whether it has a turn, so grantTurnsLocked sends it if it might.
func (r *read) serveLocked(added []*watcher) {
	for _, w := range added {
		if w.read != r {
			continue
		}
		w.isEvaluated = true
		if r.available > 0 {
			r.line.unserved, r.notifier.hasWaitersChanged = append(r.line.unserved, w), true
		} else {
			w.serveLocked()
		}
	}
}

// publishLocked records the result of an execution, and returns the number of watchers notified.
func (r *read) publishLocked(result node.Result, err error) (notified int) {
	h := r.notifier.hub
	if len(r.watchers) == 0 {
		return 0
	}
	if err != nil {
		r.failLocked(err)
		return 0
	}
	h.mu.Runs++
	if r.line != nil {
		r.line.record(r, r.line.command.Wait.Available(result.Answer), result.Index)
		r.notifier.activateLocked(r.line)
	}
	r.index = result.Index
	size := responseSizeFactor*int64(len(result.Answer)) + spanBytes*r.spans.Load()
	if h.mu.Bytes+size-r.accounted > h.options.Bytes {
		h.mu.Refused += uint64(len(r.watchers))
		r.failLocked(h.memoryLimitError())
		return 0
	}
	h.mu.Bytes, r.accounted = h.mu.Bytes+size-r.accounted, size
	if r.notifier.grantsTurns() {
		return 0
	}
	isRepeated := r.response != nil && bytes.Equal(r.response.Bytes, result.Answer)
	if isRepeated && !r.notifier.key.hasWaiters { // a waiter needs each of its turns
		return 0
	}
	r.response = &Response{Bytes: append([]byte{}, result.Answer...)} // not nil, and without spare capacity
	for _, w := range r.watchers {
		if w.isServed && w.notifyLocked(true) {
			notified++
		}
	}
	return notified
}
