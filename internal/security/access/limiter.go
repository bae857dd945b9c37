package access

import (
	"context"
	"net/netip"
	"sync"
	"time"

	"github.com/connectraft/connect/internal/system/async"
)

// hashLimiter bounds the cost of slow password hashes. Only one hash runs at a time, so login attempts use at most one
// CPU. Clients queue by source address: many clients on one machine delay those of another machine by at most one hash.
// After a wrong password, the machine has to wait for penaltyFactor times as long as the hash took.
type hashLimiter struct {
	slot chan struct{} // one token
	mu   struct {
		sync.Mutex
		sources map[netip.Prefix]*source
	}
}

// source is the queue of the clients from one machine.
type source struct {
	slot    chan struct{} // one token
	clients int           // guarded by hashLimiter.mu
}

const penaltyFactor = 3

func newHashLimiter() *hashLimiter {
	l := &hashLimiter{slot: make(chan struct{}, 1)}
	l.mu.sources = make(map[netip.Prefix]*source)
	return l
}

// do calls check when it is the client's turn, unless ctx ends before.
func (l *hashLimiter) do(ctx context.Context, from string, check func() bool) (bool, error) {
	prefix := prefixOf(from)
	s := l.enter(prefix)
	if err := acquire(ctx, s.slot); err != nil {
		l.leave(prefix, s)
		return false, err
	}
	end := func() {
		<-s.slot
		l.leave(prefix, s)
	}
	if err := acquire(ctx, l.slot); err != nil {
		end()
		return false, err
	}
	begun := time.Now()
	isRight := check()
	<-l.slot
	if isRight {
		end()
		return true, nil
	}
	pause := penaltyFactor * time.Since(begun)
	time.AfterFunc(pause, end) // the machine waits even if the client leaves before
	async.Sleep(ctx, pause)
	return false, nil
}

func acquire(ctx context.Context, slot chan struct{}) error {
	select {
	case slot <- struct{}{}:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (l *hashLimiter) enter(prefix netip.Prefix) *source {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := l.mu.sources[prefix]
	if s == nil {
		s = &source{slot: make(chan struct{}, 1)}
		l.mu.sources[prefix] = s
	}
	s.clients++
	return s
}

func (l *hashLimiter) leave(prefix netip.Prefix, s *source) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if s.clients--; s.clients == 0 {
		delete(l.mu.sources, prefix)
	}
}

// prefixOf returns the prefix that identifies the machine of a host:port address: /32 for IPv4, /64 for IPv6. All other
// addresses count as one machine.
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
