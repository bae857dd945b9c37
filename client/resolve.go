package client

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/connectraft/connect/internal/protocol/wire"
	"github.com/connectraft/connect/internal/system/dial"
)

const (
	// switchPeriod is the minimum interval between switches to another address of a host name. During an election every node
	// rejects requests, and each new connection costs a handshake and a login.
	switchPeriod = time.Second
	// minDialTimeout is the minimum dial timeout for each resolved address.
	minDialTimeout = 500 * time.Millisecond
)

// nameDialer dials a host name that may resolve to several nodes. Each dial resolves the name again and starts with the least
// recently tried address. A net.Dialer would always pick the first address that accepts connections, even if that node is
// partitioned from the others.
type nameDialer struct {
	dialer     *net.Dialer
	names      *dial.Names // shared by the peers of a client
	configured []string    // Options.Addresses
	mu         struct {
		sync.Mutex
		addresses []string // result of the last lookup, least recently tried first
		switched  time.Time
	}
}

// newNameDialer returns nil for an IP address, and for a custom Dialer, which may resolve names in its own way.
func newNameDialer(o *Options, names *dial.Names, address string) *nameDialer {
	host, _, _ := net.SplitHostPort(address)
	_, notIP := netip.ParseAddr(host)
	dialer, isStandard := cmp.Or[Dialer](o.Dialer, new(net.Dialer)).(*net.Dialer)
	if host == "" || notIP == nil || !isStandard {
		return nil
	}
	return &nameDialer{dialer: dialer, names: names, configured: o.Addresses}
}

// DialContext connects to one of the name's addresses. ctx must have a deadline.
func (d *nameDialer) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	_, port, _ := net.SplitHostPort(address)
	addresses, err := d.names.Lookup(ctx, d.dialer.Resolver, address) // a nil Resolver is the default one
	if err != nil && ctx.Err() != nil {
		// Start the other lookups now. Otherwise each node in turn would use up a dial timeout.
		for _, other := range d.configured {
			_, _ = d.names.Lookup(ctx, d.dialer.Resolver, other)
		}
	}
	if err != nil {
		return nil, err
	}
	d.update(addresses)
	end, _ := ctx.Deadline()
	share := max(time.Until(end)/time.Duration(len(addresses)), minDialTimeout)
	for range addresses {
		one, cancel := context.WithTimeout(ctx, share)
		conn, failure := d.dialer.DialContext(one, network, net.JoinHostPort(d.next(), port))
		cancel()
		if failure == nil {
			return conn, nil
		}
		err = cmp.Or(err, failure)
		if ctx.Err() != nil {
			break
		}
	}
	return nil, err
}

// update stores the result of a lookup. New addresses come first, and known ones keep their order.
func (d *nameDialer) update(addresses []string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	known := d.mu.addresses
	d.mu.addresses = slices.SortedStableFunc(slices.Values(addresses), func(a, b string) int {
		return slices.Index(known, a) - slices.Index(known, b)
	})
}

// next returns the least recently tried address, and moves it to the end.
func (d *nameDialer) next() string {
	d.mu.Lock()
	defer d.mu.Unlock()
	address := d.mu.addresses[0]
	d.mu.addresses = append(d.mu.addresses[1:], address)
	return address
}

// claimSwitch reports whether the caller should drop the connection after a reply or an error, so that the next request can reach
// another node. d may be nil.
func (d *nameDialer) claimSwitch(reply *wire.Frame, err error) bool {
	if d == nil || (err == nil && reply.Status == wire.OK) {
		return false
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	var isUseful bool
	switch {
	case err != nil:
		isUseful = len(d.mu.addresses) > 1 && errors.Is(err, context.DeadlineExceeded)
	case reply.Status == wire.NoLeader, reply.Status == wire.Failed:
		isUseful = true // even with one address: it may have changed, or belong to a load balancer
	case reply.Status == wire.Unknown, reply.Status == wire.NoGroup, reply.Status == wire.Behind:
		isUseful = len(d.mu.addresses) > 1
	}
	if !isUseful || time.Since(d.mu.switched) < switchPeriod {
		return false
	}
	d.mu.switched = time.Now()
	return true
}
