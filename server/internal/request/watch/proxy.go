package watch

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/connectraft/connect/internal/shard"
	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/statemachine"
)

// The feed of a shard is bound to one origin: the local replica if it is current, or else a source on the shard's leader. When the
// origin changes or fails, the subscribers move to a new feed. There they join like new subscribers, so their next answer is
// linearizable: indexes do not decrease, and no change is missed.

// checksPerTimeout is how often in an election timeout the feed of a shard checks its origin.
const checksPerTimeout = 10

// bindLocked chooses the origin of a shard's feed, before the feed is published.
func (f *feed) bindLocked(dispatcher *node.Group) {
	f.dispatcher, f.group = dispatcher, private.Of(dispatcher).Replica()
	f.leaderChanged = make(chan struct{}, 1)
	signal(f.leaderChanged) // checkOrigin does not find the feed until it is published
	if f.group != nil {
		return
	}
	f.group = dispatcher
	f.upstream = &stream{hub: f.hub, peer: f.hub.options.Peers.ShardLeader(dispatcher.ID()), group: dispatcher.ID(), id: rand.Uint64(),
		inbox: make(chan frame, inboxFrames)}
}

// hasMoved reports whether the feed needs another origin.
func (f *feed) hasMoved() bool {
	if f.dispatcher == nil {
		return false
	}
	local := private.Of(f.dispatcher).Replica()
	if f.upstream == nil {
		return local != f.group
	}
	leader := f.hub.options.Peers.ShardLeader(f.dispatcher.ID())
	return local != nil || (leader != 0 && leader != f.upstream.peer)
}

// checkOrigin wakes the monitor of a shard's feed, if there is one.
func (h *Hub) checkOrigin(group uint64) {
	if f := h.feedOf(group); f != nil {
		signal(f.leaderChanged)
	}
}

// monitor replaces the feed of a shard when its origin changes or fails, and enforces a proxy's time limit for confirmations.
func (f *feed) monitor() {
	h := f.hub
	ticker := time.NewTicker(h.options.ElectionTimeout / checksPerTimeout)
	defer ticker.Stop()
	for {
		isPeriodic := false // A failed origin is retried only periodically, because it may fail again at once.
		select {
		case <-ticker.C:
			isPeriodic = true
		case <-f.leaderChanged:
		case <-f.ctx.Done():
			return
		}
		h.mu.Lock()
		if f.upstream != nil && time.Since(f.confirmedAt) > patienceTimeouts*h.options.ElectionTimeout {
			f.endLocked(fmt.Errorf("%w: timed out waiting for a confirmation from the shard's leader", node.ErrNoLeader))
		} else if mustRetry := f.isBroken && isPeriodic; mustRetry || f.hasMoved() {
			f.replaceLocked()
		}
		h.mu.Unlock()
	}
}

// awaitsFatalRead reports whether the running batch may have crashed the replica. No watcher may move until runBatch has failed the
// responsible read. The wait is short, because a failed replica fails all its reads.
func (f *feed) awaitsFatalRead() bool {
	return f.isRunning.Load() && errors.Is(f.group.Ready(), node.ErrGroupFailed)
}

// replaceLocked stops the notifier and moves its watchers to a new one, discarding their pending messages.
func (f *feed) replaceLocked() {
	if f.awaitsFatalRead() {
		return // runBatch replaces the feed
	}
	queries := map[*subscriber][]byte{}
	for _, r := range f.reads {
		for len(r.subscribers) > 0 {
			s := r.subscribers[0]
			queries[s] = r.query
			s.leaveLocked()
		}
	}
	for s, query := range queries {
		if s.mark != nil {
			s.outbox.marked.Remove(s.mark)
		}
		s.mark, s.isServed, s.hasAnswer = nil, false, false
		s.joinLocked(f.dispatcher, query)
		s.read.feed.confirmedAt = f.confirmedAt
	}
}

// proxy serves a feed from a source, with one subscription for each distinct read. A new subscriber needs a linearizable answer, so
// the proxy renews the subscription of its read under a new tag. The lock of the hub guards the maps.
type proxy struct {
	*feed
	byTag   map[uint64]*read
	lastTag uint64
	// awaiting holds, by tag, the subscribers that are waiting for the first answer. The proxy renews no subscription until it is
	// empty, so a steady arrival of subscribers cannot starve earlier ones.
	awaiting map[uint64][]*subscriber
	// isAnswered is true once the source has sent an answer. Before that, the source may not have confirmed anything.
	isAnswered bool
}

// runProxy replaces run and confirm for a feed without a local replica.
func (f *feed) runProxy() {
	if f.upstream.peer != 0 {
		p := &proxy{feed: f, byTag: map[uint64]*read{}, awaiting: map[uint64][]*subscriber{}}
		p.exchange()
		f.upstream.send(frame{kind: frameToSource, items: []item{{kind: itemClose}}})
		f.hub.mu.Lock()
		defer f.hub.mu.Unlock()
		f.isBroken = true
	}
}

// exchange runs until the notifier stops or the stream fails.
func (p *proxy) exchange() {
	timeout := p.hub.options.ElectionTimeout
	silence := time.NewTimer(timeout)
	defer silence.Stop()
	for {
		mustAck := false
		select {
		case in := <-p.upstream.inbox:
			if ok := p.upstream.accept(in) && p.handle(in); !ok {
				return
			}
			silence.Reset(timeout)
			mustAck = true
		case <-p.joined:
		case <-silence.C:
			return
		case <-p.ctx.Done():
			return
		}
		if items := p.requests(); mustAck || len(items) > 0 {
			if ok := p.upstream.send(frame{kind: frameToSource, items: items}); !ok {
				return
			}
		}
	}
}

// requests returns the next batch of cancellations and subscriptions, unless the previous batch is still awaiting answers.
func (p *proxy) requests() (items []item) {
	p.hub.mu.Lock()
	defer p.hub.mu.Unlock()
	if len(p.awaiting) > 0 {
		return nil
	}
	var subscriptions []item
	for size := 0; size < frameBytes && p.joining.Len() > 0; {
		s := p.joining.Remove(p.joining.Front()).(*subscriber)
		s.joining = nil
		r := s.read
		if p.awaiting[r.tag] == nil {
			r.unsubscribeLocked()
			p.lastTag++
			r.tag, p.byTag[p.lastTag] = p.lastTag, r
			subscriptions = append(subscriptions, item{kind: itemSubscribe, tag: r.tag, data: r.query})
			size += itemBytes + len(r.query)
		}
		p.awaiting[r.tag] = append(p.awaiting[r.tag], s)
	}
	for _, tag := range p.canceled {
		delete(p.byTag, tag)
		items = append(items, item{kind: itemCancel, tag: tag})
	}
	p.canceled = nil
	return append(items, subscriptions...)
}

// unsubscribeLocked schedules the cancellation of the read's subscription at the source, if it has one.
func (r *read) unsubscribeLocked() {
	if r.tag != 0 {
		r.feed.canceled = append(r.feed.canceled, r.tag)
	}
}

// handle passes the source's messages to the subscribers, and reports false if the source has closed the stream.
func (p *proxy) handle(in frame) bool {
	p.hub.mu.Lock()
	defer p.hub.mu.Unlock()
	p.generation = p.hub.options.Generation()
	for _, it := range in.items {
		if it.kind == itemClose {
			return false
		}
		if r := p.byTag[it.tag]; r != nil {
			p.publishLocked(r, it)
			delete(p.awaiting, it.tag)
		}
	}
	if p.isAnswered && in.age < time.Since(p.confirmedAt) {
		p.confirmedAt = time.Now().Add(-in.age)
	}
	return true
}

func (p *proxy) publishLocked(r *read, it item) {
	switch it.kind {
	case itemLimit:
		r.endLocked(fmt.Errorf("%w: the watch exceeds a limit on the shard's leader", statemachine.ErrWatchLimit))
		return
	case itemPanic:
		r.endLocked(fmt.Errorf("%w on the shard's leader", node.ErrQueryPanic))
		return
	case itemFatal:
		r.endLocked(fmt.Errorf("%w (leader: %s)", shard.ErrFatalRead, it.data))
		return
	case itemNotOwner:
		r.endLocked(shard.ErrNotOwner)
		return
	case itemAnswer:
		p.isAnswered = true
		previous := r.answer
		r.publishLocked(node.Result{Index: it.index, Answer: it.data}, nil)
		r.serveLocked(p.awaiting[it.tag])
		// An unchanged answer postpones the source's next confirmation, so it must count as one.
		if r.answer == previous && time.Since(r.notifiedAt) < quietTime {
			return
		}
	}
	r.index, r.notifiedAt = it.index, time.Now()
	for _, s := range r.subscribers {
		if s.confirms && s.isServed {
			s.markLocked(false)
		}
	}
}
