package access

import (
	"context"
	"net/netip"
	"sync"
	"time"
)

// turns bounds what the slow hashes of passwords cost. One is calculated at a time, so strangers take one processor
// at most. Clients wait by their addresses: many that come from one machine take turns with each other, and hold up
// those of other machines by one hash at most. A wrong password keeps its machine waiting for a few times as long
// as it took.
type turns struct {
	slot chan struct{} // one token
	mu   struct {
		sync.Mutex
		sources map[netip.Prefix]*source
	}
}

// source is where clients come from that wait, or are served.
type source struct {
	slot    chan struct{} // one token
	clients int           // guarded by turns.mu
}

const restFactor = 3

func newTurns() *turns {
	t := &turns{slot: make(chan struct{}, 1)}
	t.mu.sources = make(map[netip.Prefix]*source)
	return t
}

// do calls check when it is the client's turn, unless ctx ends before.
func (t *turns) do(ctx context.Context, from string, check func() bool) (bool, error) {
	prefix := prefixOf(from)
	s := t.enter(prefix)
	if err := take(ctx, s.slot); err != nil {
		t.leave(prefix, s)
		return false, err
	}
	end := func() {
		<-s.slot
		t.leave(prefix, s)
	}
	if err := take(ctx, t.slot); err != nil {
		end()
		return false, err
	}
	begun := time.Now()
	isRight := check()
	<-t.slot
	if isRight {
		end()
		return true, nil
	}
	pause := restFactor * time.Since(begun)
	time.AfterFunc(pause, end) // the machine waits even if the client leaves before
	rest(ctx, pause)
	return false, nil
}

func take(ctx context.Context, slot chan struct{}) error {
	select {
	case slot <- struct{}{}:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func rest(ctx context.Context, d time.Duration) {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
	}
}

func (t *turns) enter(prefix netip.Prefix) *source {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := t.mu.sources[prefix]
	if s == nil {
		s = &source{slot: make(chan struct{}, 1)}
		t.mu.sources[prefix] = s
	}
	s.clients++
	return s
}

func (t *turns) leave(prefix netip.Prefix, s *source) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if s.clients--; s.clients == 0 {
		delete(t.mu.sources, prefix)
	}
}

// prefixOf returns the machine of an address with a port; a machine has 2^64 addresses of IPv6. All that are no
// such address count as one machine.
func prefixOf(address string) (p netip.Prefix) {
	at, err := netip.ParseAddrPort(address)
	if err != nil {
		return p
	}
	ip, bits := at.Addr().Unmap().WithZone(""), 64
	if ip.Is4() {
		bits = 32
	}
	p, _ = ip.Prefix(bits)
	return p
}
