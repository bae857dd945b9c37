package client

import (
	"bytes"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/connectraft/connect/internal/protocol/wire"
)

// route chooses the node for the next request. A group has one route to its leader, and one to the nearest node.
type route struct {
	addresses []string
	returns   bool // goes back to the first address after returnAfter
	mu        struct {
		sync.Mutex
		preferred string
		turn      int       // the current index into addresses
		left      time.Time // when the route last left a node, or last retried the first one
	}
}

// returnAfter is how long a route avoids the first node before it tries that node again.
const returnAfter = 10 * time.Second

func (r *route) next() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.mu.preferred
}

// isDue reports whether it is time to retry the first node. Only one caller per returnAfter gets true.
func (r *route) isDue() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.returns || r.mu.preferred == r.addresses[0] || time.Since(r.mu.left) < returnAfter {
		return false
	}
	r.mu.left = time.Now()
	return true
}

// goBack makes the first node the preferred one again.
func (r *route) goBack() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.preferred, r.mu.turn = r.addresses[0], 0
}

// other returns the configured address after the given one, or "" if there is no other.
func (r *route) other(address string) string {
	at := slices.Index(r.addresses, address)
	next := r.addresses[(at+1)%len(r.addresses)]
	if next == address {
		return ""
	}
	return next
}

func (r *route) prefer(address string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.preferred = address
}

// leave switches to the next node, unless another request has already moved the route away from address.
func (r *route) leave(address string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.mu.preferred != address {
		return
	}
	r.mu.left = time.Now()
	for range r.addresses {
		r.mu.turn = (r.mu.turn + 1) % len(r.addresses)
		r.mu.preferred = r.addresses[r.mu.turn]
		if r.mu.preferred != address {
			return
		}
	}
}

// tryNearest sends a copy of a read to the first node in the background. If that node answers, the route returns to it. The
// caller does not wait for the copy, so a first node that is still unreachable or lagging delays no read.
func (g *Group) tryNearest(request wire.Frame) {
	request.Payload = bytes.Clone(request.Payload) // the caller may reuse the payload after its read
	g.client.goUntilClose(func(ctx context.Context) {
		ctx, cancel := context.WithTimeout(ctx, returnAfter)
		defer cancel()
		p, err := g.client.peerAt(g.near.addresses[0])
		if err != nil || p == nil {
			return
		}
		if reply, err := p.roundTrip(ctx, request); err == nil && reply.Status == wire.OK {
			g.near.goBack()
		}
	})
}
