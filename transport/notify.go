package transport

import (
	"context"
	"slices"
	"sync"

	"github.com/connectraft/connect/internal/system/async"
)

// notifier calls PeerLost and PeerUp in its own goroutine, so that a call into the transport never calls back.
// It reports a loss before the connection that follows it, and merges losses that occur faster than the handler
// processes them.
type notifier struct {
	handler Handler
	wake    chan struct{}

	mu struct {
		sync.Mutex
		pending []notice // at most one for each peer, oldest first
	}
}

type notice struct {
	peer        uint64
	lost, up    bool
	incarnation uint64
}

func newNotifier(h Handler) *notifier {
	return &notifier{handler: h, wake: make(chan struct{}, 1)}
}

// lost reports that something sent to peer, or by it, may not arrive.
func (n *notifier) lost(peer uint64) {
	n.update(peer, func(p *notice) { p.lost = true })
}

// down is lost for a connection that has closed. It also cancels a queued PeerUp.
func (n *notifier) down(peer uint64) {
	n.update(peer, func(p *notice) { p.lost, p.up = true, false })
}

// up reports that peer is connected.
func (n *notifier) up(peer, incarnation uint64) {
	n.update(peer, func(p *notice) { p.up, p.incarnation = true, incarnation })
}

func (n *notifier) update(peer uint64, change func(*notice)) {
	n.mu.Lock()
	i := slices.IndexFunc(n.mu.pending, func(p notice) bool { return p.peer == peer })
	if i < 0 {
		i = len(n.mu.pending)
		n.mu.pending = append(n.mu.pending, notice{peer: peer})
	}
	change(&n.mu.pending[i])
	n.mu.Unlock()
	async.Signal(n.wake)
}

// run delivers until ctx ends.
func (n *notifier) run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-n.wake:
		}
		for p, ok := n.pop(); ok && ctx.Err() == nil; p, ok = n.pop() {
			if p.lost {
				n.handler.PeerLost(p.peer)
			}
			if p.up {
				n.handler.PeerUp(p.peer, p.incarnation)
			}
		}
	}
}

func (n *notifier) pop() (oldest notice, ok bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if len(n.mu.pending) == 0 {
		return notice{}, false
	}
	oldest, n.mu.pending = n.mu.pending[0], n.mu.pending[1:]
	return oldest, true
}
