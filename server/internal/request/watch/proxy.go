package watch

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/connectraft/connect/internal/engine/shard"
	"github.com/connectraft/connect/internal/system/async"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/statemachine"
)

// The notifier of a shard is bound to one origin: the local replica if it is current, or else a source on the shard's leader. When the
// origin changes or fails, the watchers move to a new notifier. There they join like new watchers, so their next response is
// linearizable: indexes do not decrease, and no change is missed.

// checksPerTimeout is how often in an election timeout the notifier of a shard checks its origin.
const checksPerTimeout = 10

// bindLocked chooses the origin of a shard's notifier, before the notifier is published.
func (n *notifier) bindLocked(dispatcher *node.Group) {
	local, peer := n.hub.origin(dispatcher, n.key.hasWaiters)
	n.dispatcher, n.group = dispatcher, local
	n.leaderChanged = make(chan struct{}, 1)
	async.Signal(n.leaderChanged) // checkOrigin does not find the notifier until it is published
	if n.group != nil {
		return
	}
	n.group = dispatcher
	n.upstream = &peerStream{hub: n.hub, peer: peer, group: dispatcher.ID(), id: rand.Uint64(), kind: frameToSource,
		inbox: make(chan frame, inboxFrames)}
	if n.key.hasWaiters {
		n.upstream.kind = frameToWaitersSource
	}
}

// hasMoved reports whether the notifier needs another origin.
func (n *notifier) hasMoved() bool {
	if n.dispatcher == nil {
		return false
	}
	local, leader := n.hub.origin(n.dispatcher, n.key.hasWaiters)
	if n.upstream == nil {
		return local != n.group
	}
	return local != nil || (leader != 0 && leader != n.upstream.peer)
}

// checkOrigin wakes the monitors of a shard's notifiers.
func (h *Hub) checkOrigin(group uint64) {
	h.eachNotifier(group, func(n *notifier) { async.Signal(n.leaderChanged) })
}

// monitor replaces the notifier of a shard when its origin changes or fails, and enforces a proxy's time limit for confirmations.
func (n *notifier) monitor() {
	h := n.hub
	ticker := time.NewTicker(h.options.ElectionTimeout / checksPerTimeout)
	defer ticker.Stop()
	for {
		isPeriodic := false // A failed origin is retried only periodically, because it may fail again at once.
		select {
		case <-ticker.C:
			isPeriodic = true
		case <-n.leaderChanged:
		case <-n.ctx.Done():
			return
		}
		h.mu.Lock()
		if n.upstream != nil && time.Since(n.confirmedAt) > maxUnconfirmedTimeouts*h.options.ElectionTimeout {
			n.failLocked(fmt.Errorf("%w: timed out waiting for a confirmation from the leader", node.ErrNoLeader))
		} else if mustRetry := n.isBroken && isPeriodic; mustRetry || n.hasMoved() {
			n.replaceLocked()
		}
		h.mu.Unlock()
	}
}

// awaitsFatalRead reports whether the running batch may have crashed the replica. No watcher may move until runBatch has failed the
// responsible read. The wait is short, because a failed replica fails all its reads.
func (n *notifier) awaitsFatalRead() bool {
	return n.isRunning.Load() && errors.Is(n.group.Ready(), node.ErrGroupFailed)
}

// replaceLocked stops the notifier and moves its watchers to a new one, discarding their pending messages.
func (n *notifier) replaceLocked() {
	if n.awaitsFatalRead() {
		return // runBatch replaces the notifier
	}
	queries := map[*watcher][]byte{}
	for _, r := range n.reads {
		for len(r.watchers) > 0 {
			w := r.watchers[0]
			queries[w] = r.query
			w.leaveLocked()
		}
	}
	byArrival := func(a, b *watcher) int { return cmp.Compare(a.arrival, b.arrival) }
	for _, w := range slices.SortedFunc(maps.Keys(queries), byArrival) {
		if w.pending != nil {
			w.stream.pending.Remove(w.pending)
		}
		w.pending, w.turn = nil, turn{}
		w.isEvaluated, w.isServed, w.hasResponse = false, false, false
		w.joinLocked(n.dispatcher, queries[w])
		w.read.notifier.confirmedAt = n.confirmedAt
	}
}

// proxy serves a notifier from a source, with one watch for each distinct read. A new watcher needs a linearizable response, so
// the proxy renews the watch of its read under a new tag. hub.mu guards the maps.
type proxy struct {
	*notifier
	byTag   map[uint64]*read
	lastTag uint64
	// awaiting holds, by tag, the watchers that are waiting for the first response. The proxy renews no watch until it is
	// empty, so a steady arrival of watchers cannot starve earlier ones.
	awaiting map[uint64][]*watcher
	// hasResponse is true once the source has sent a response. Before that, the source may not have confirmed anything.
	hasResponse bool
	// frames rate-limits the source, which cannot know how many watchers its responses reach.
	frames tokenBucket
}

// runProxy replaces run and confirm for a notifier without a local replica.
func (n *notifier) runProxy() {
	if n.upstream.peer != 0 {
		p := &proxy{notifier: n, byTag: map[uint64]*read{}, awaiting: map[uint64][]*watcher{}}
		p.exchange()
		n.upstream.send(frame{items: []item{{kind: itemClose}}})
		n.hub.mu.Lock()
		defer n.hub.mu.Unlock()
		n.isBroken = true
	}
}

// exchange runs until the notifier stops or the stream fails.
func (p *proxy) exchange() {
	timeout := p.hub.options.ElectionTimeout
	idle := time.NewTimer(timeout)
	defer idle.Stop()
	joined := p.joined // nil from a request until the next frame, so that the source's inbox cannot overflow
	for {
		mustAck := false
		select {
		case in := <-p.upstream.inbox:
			if ok := p.upstream.accept(in) && p.handle(in); !ok {
				return
			}
			time.Sleep(p.frames.pause(time.Now())) // the source sends no frame until this one is acknowledged
			idle.Reset(timeout)
			mustAck, joined = true, p.joined
		case <-joined:
		case <-idle.C:
			return
		case <-p.ctx.Done():
			return
		}
		items := p.requests()
		if len(items) > 0 {
			joined = nil
		}
		if mustAck || len(items) > 0 {
			if ok := p.upstream.send(frame{items: items}); !ok {
				return
			}
		}
	}
}

// requests returns the next batch of cancellations and watches, unless the previous batch is still awaiting responses.
func (p *proxy) requests() (items []item) {
	p.hub.mu.Lock()
	defer p.hub.mu.Unlock()
	if len(p.awaiting) > 0 {
		return nil
	}
	var watches []item
	for size := 0; size < frameBytes && p.joining.Len() > 0; {
		w := p.joining.Remove(p.joining.Front()).(*watcher)
		w.joining = nil
		r := w.read
		if p.awaiting[r.tag] == nil {
			r.cancelUpstreamLocked()
			p.lastTag++
			r.tag, p.byTag[p.lastTag] = p.lastTag, r
			watches = append(watches, item{kind: itemWatch, tag: r.tag, data: r.query})
			size += itemBytes + len(r.query)
		}
		p.awaiting[r.tag] = append(p.awaiting[r.tag], w)
	}
	for _, tag := range p.canceled {
		delete(p.byTag, tag)
		items = append(items, item{kind: itemCancel, tag: tag})
	}
	p.canceled = nil
	return append(items, watches...)
}

// cancelUpstreamLocked schedules the cancellation of the read's watch at the source, if it has one.
func (r *read) cancelUpstreamLocked() {
	if r.tag != 0 {
		r.notifier.canceled = append(r.notifier.canceled, r.tag)
	}
}

// handle passes the source's messages to the watchers, and reports false if the source has closed the stream.
func (p *proxy) handle(in frame) bool {
	p.hub.mu.Lock()
	defer p.hub.mu.Unlock()
	p.generation = p.hub.options.Generation()
	var work time.Duration
	for _, it := range in.items {
		if it.kind == itemClose {
			return false
		}
		if r := p.byTag[it.tag]; r != nil {
			work += r.notifyCost(len(r.watchers))
			p.publishLocked(r, it)
			delete(p.awaiting, it.tag)
		}
	}
	p.frames.spend(time.Now(), min(costFactor*work, frameCostMax))
	if p.hasResponse && in.age < time.Since(p.confirmedAt) {
		p.confirmedAt = time.Now().Add(-in.age)
	}
	return true
}

func (p *proxy) publishLocked(r *read, it item) {
	switch it.kind {
	case itemLimit:
		r.failLocked(fmt.Errorf("%w: the watch exceeds a limit on the leader, such as limits.subscribers", statemachine.ErrWatchLimit))
		return
	case itemPanic:
		r.failLocked(fmt.Errorf("%w on the shard's leader", node.ErrQueryPanic))
		return
	case itemFatal:
		r.failLocked(fmt.Errorf("%w (leader: %s)", shard.ErrFatalRead, it.data))
		return
	case itemNotOwner:
		r.failLocked(shard.ErrNotOwner)
		return
	case itemResponse:
		p.hasResponse = true
		previous := r.response
		r.publishLocked(node.Result{Index: it.index, Answer: it.data}, nil)
		r.serveLocked(p.awaiting[it.tag])
		// An unchanged response postpones the source's next confirmation, so it must count as one.
		if r.response == previous && time.Since(r.notifiedAt) < progressInterval {
			return
		}
	}
	r.index, r.notifiedAt = it.index, time.Now()
	for _, w := range r.watchers {
		if w.wantsProgress && w.isServed {
			w.notifyLocked(false)
		}
	}
}
