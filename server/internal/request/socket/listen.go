package socket

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/connectraft/connect/internal/system/async"
)

// Listen listens at address, or at instead if that is not "". name is the port's name in errors and in the log. ctx
// ends only the first lookup of a host name.
func Listen(ctx context.Context, name, address, instead string, logger *slog.Logger) (net.Listener, error) {
	l, err := listenAt(ctx, name, cmp.Or(instead, address), logger, net.DefaultResolver.LookupNetIP)
	switch {
	case !errors.Is(err, syscall.EADDRNOTAVAIL) || instead != "":
	case name == "http": // there is no listen_http
		err = fmt.Errorf("%w: the address is not assigned to this machine; use a local address, or %q for all interfaces", err,
			"0.0.0.0:"+portOf(address))
	default:
		err = fmt.Errorf("%w: the address is not assigned to this machine; if it is an external address (NAT), "+
			"set listen_%s in [[member]] to the local address, such as %q", err, name, ":"+portOf(address))
	}
	if err != nil {
		return nil, fmt.Errorf("server: %s listener: %w", name, err)
	}
	return l, nil
}

func portOf(address string) string {
	_, port, _ := net.SplitHostPort(address)
	return port
}

// lookup finds the addresses of a host, as net.Resolver does.
type lookup func(ctx context.Context, network, host string) ([]netip.Addr, error)

func listenAt(ctx context.Context, name, address string, logger *slog.Logger, find lookup) (net.Listener, error) {
	first, err := new(net.ListenConfig).Listen(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	host, port, err := net.SplitHostPort(address)
	_, notIP := netip.ParseAddr(host)
	if err != nil || notIP == nil || host == "" || strings.EqualFold(host, "localhost") {
		return first, nil
	}
	l := &namedListener{name: name, host: host, port: port, logger: logger, find: find}
	l.listener.Store(first)
	l.following.Go(l.followName)
	return l, nil
}

// namedListener listens at the address of a host name, and moves when that address changes, as it does with DHCP or in
// a container that is reconnected.
type namedListener struct {
	name, host, port string
	logger           *slog.Logger
	find             lookup
	following        async.Tasks
	listener         atomic.Value // holds the current net.Listener
}

var _ net.Listener = (*namedListener)(nil)

// lookupPeriod is how often a name is looked up.
const lookupPeriod = 3 * time.Second

func (l *namedListener) current() net.Listener { return l.listener.Load().(net.Listener) }

// Accept waits for a connection, at whatever address the name has meanwhile.
func (l *namedListener) Accept() (net.Conn, error) {
	for {
		at := l.current()
		conn, err := at.Accept()
		if err == nil || !errors.Is(err, net.ErrClosed) || at == l.current() {
			return conn, err
		}
	}
}

// Addr returns the current address.
func (l *namedListener) Addr() net.Addr { return l.current().Addr() }

// Close ends the listener and waits until no lookup of its name is left.
func (l *namedListener) Close() error {
	l.following.Stop()
	return l.current().Close()
}

func (l *namedListener) followName(ctx context.Context) {
	for ticks := time.Tick(lookupPeriod); async.Await(ctx, ticks); {
		l.move(ctx)
	}
}

// move listens at the new address of the name, if it has changed and belongs to this machine. The listener stays where
// it is while the lookup fails.
func (l *namedListener) move(ctx context.Context) {
	found, err := l.find(ctx, "ip", l.host)
	if err != nil || len(found) == 0 {
		return
	}
	present := l.current()
	if at, ok := present.Addr().(*net.TCPAddr); !ok || slices.ContainsFunc(found, func(a netip.Addr) bool {
		return a.Unmap() == at.AddrPort().Addr().Unmap()
	}) {
		return
	}
	for _, a := range found {
		next, err := net.Listen("tcp", net.JoinHostPort(a.Unmap().String(), l.port))
		if err != nil {
			continue
		}
		l.listener.Store(next)
		_ = present.Close()
		l.logger.Info("host name resolves to a new address; moved the listener", "listener", l.name, "host", l.host,
			"before", present.Addr(), "address", next.Addr())
		return
	}
}
