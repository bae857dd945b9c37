package client

import (
	"bytes"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/connectraft/connect/internal/protocol/wire"
)

// picker chooses the node for the next request. A group has one picker for its leader and one for the nearest node.
type picker struct {
	addresses []string
	failsBack bool // return to the first address after failbackDelay
	mu        struct {
		sync.Mutex
		preferred  string
		index      int       // the current index into addresses
		switchedAt time.Time // time of the last failover or failback attempt
	}
}

// failbackDelay is how long a picker avoids the first node after a failure.
const failbackDelay = 10 * time.Second

func (r *picker) next() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.mu.preferred
}

// isDue reports whether it is time to retry the first node. Only one caller per failbackDelay gets true.
func (r *picker) isDue() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.failsBack || r.mu.preferred == r.addresses[0] || time.Since(r.mu.switchedAt) < failbackDelay {
		return false
	}
	r.mu.switchedAt = time.Now()
	return true
}

func (r *picker) failBack() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.preferred, r.mu.index = r.addresses[0], 0
}

// other returns the configured address after the given one, or "" if there is no other.
func (r *picker) other(address string) string {
	at := slices.Index(r.addresses, address)
	next := r.addresses[(at+1)%len(r.addresses)]
	if next == address {
		return ""
	}
	return next
}

func (r *picker) prefer(address string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.preferred = address
}

// move switches to the node at to, unless another request has already switched away from the node at from.
func (r *picker) move(from, to string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.mu.preferred == from {
		r.mu.preferred, r.mu.switchedAt = to, time.Now()
		r.mu.index = max(0, slices.Index(r.addresses, to))
	}
}

// failOver switches to the next node, unless another request has already switched away from address.
func (r *picker) failOver(address string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.mu.preferred != address {
		return
	}
	r.mu.switchedAt = time.Now()
	for range r.addresses {
		r.mu.index = (r.mu.index + 1) % len(r.addresses)
		r.mu.preferred = r.addresses[r.mu.index]
		if r.mu.preferred != address {
			return
		}
	}
}

// tryNearest sends a copy of a read to the first node in the background, and fails back to that node on success. The caller does
// not wait, so a node that is still unreachable or lagging does not delay reads.
func (g *Group) tryNearest(request wire.Frame) {
	request.Payload = bytes.Clone(request.Payload) // the caller may reuse the payload after its read
	g.client.goUntilClose(func(ctx context.Context) {
		ctx, cancel := context.WithTimeout(ctx, failbackDelay)
		defer cancel()
		p, err := g.client.peerAt(g.near.addresses[0])
		if err != nil || p == nil {
			return
		}
		if reply, err := p.roundTrip(ctx, request); err == nil && reply.Status == wire.OK {
			g.near.failBack()
		}
	})
}
