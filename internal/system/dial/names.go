package dial

import (
	"context"
	"maps"
	"net"
	"net/netip"
	"sync"
	"time"
)

const (
	// lookupTimeout limits a lookup. The system resolver waits 5 s for each silent name server and search domain.
	lookupTimeout = time.Minute
	// slowLookup is how long a lookup may run before callers use the previous result.
	slowLookup = 200 * time.Millisecond
	// resultLifetime limits the age of that result, because an address may be reassigned to another server.
	resultLifetime = time.Minute
)

// Names resolves host names for callers whose attempts may be shorter than a lookup. A lookup continues after its caller has given
// up, so that a later attempt can use the result. While lookups are fast, every call gets a fresh result.
//
// The zero value is ready to use, and safe for concurrent use.
type Names struct {
	mu       sync.Mutex
	running  map[string]*lookup
	finished map[string]*lookup
}

// lookup is one resolution of a name. The fields after done are set before it is closed.
type lookup struct {
	started   time.Time
	done      chan struct{}
	addresses []string
	err       error
	expires   time.Time
}

// Resolver looks up host names, as a [net.Resolver] does.
type Resolver interface {
	LookupHost(ctx context.Context, host string) ([]string, error)
}

// Lookup returns the IP addresses of the host in host:port, which the caller must not modify. It starts a lookup even if ctx is done.
func (n *Names) Lookup(ctx context.Context, r Resolver, address string) ([]string, error) {
	host, _, err := net.SplitHostPort(address)
	if _, notIP := netip.ParseAddr(host); notIP == nil || host == "" {
		return []string{host}, err
	}
	current, previous := n.start(r, host)
	var slow <-chan time.Time
	if previous != nil {
		slow = time.After(slowLookup - time.Since(current.started))
	}
	select {
	case <-current.done:
		return current.addresses, current.err
	case <-slow:
		return previous.addresses, previous.err
	case <-ctx.Done():
		err := ctx.Err()
		return nil, &net.DNSError{UnwrapErr: err, Err: err.Error(), Name: host, IsTimeout: err == context.DeadlineExceeded}
	}
}

// start returns the running lookup of host, which it starts if necessary, and the previous one unless that has expired.
func (n *Names) start(r Resolver, host string) (current, previous *lookup) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.running == nil {
		n.running, n.finished = map[string]*lookup{}, map[string]*lookup{}
	}
	now := time.Now()
	maps.DeleteFunc(n.finished, func(_ string, l *lookup) bool { return now.After(l.expires) })
	if n.running[host] == nil {
		n.running[host] = &lookup{started: now, done: make(chan struct{})}
		go n.resolve(r, host, n.running[host])
	}
	return n.running[host], n.finished[host]
}

func (n *Names) resolve(r Resolver, host string, l *lookup) {
	ctx, cancel := context.WithTimeout(context.Background(), lookupTimeout)
	defer cancel()
	l.addresses, l.err = r.LookupHost(ctx, host)
	l.expires = time.Now().Add(resultLifetime)
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.running, host)
	n.finished[host] = l
	close(l.done)
}
