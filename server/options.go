package server

import (
	"context"
	"log/slog"
	"net"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/server/internal/startup/boot"
)

// Options holds additional settings for an embedded server. The zero value selects the defaults.
type Options struct {
	access[*privateOptions] //lint:ignore U1000 used by private.Of

	// Logger receives the server's log. If nil, logging is disabled. See [Open].
	Logger *slog.Logger
	// Level, if not nil, lets operators change the log level with "connect log level". Logger's handler must use the same
	// variable.
	Level *slog.LevelVar
	// Registry, if not nil, is where the server registers its metrics until Close. They are served at /metrics in any case.
	Registry prometheus.Registerer

	// These listeners, if not nil, are used instead of the configured addresses. The server closes them, even if it fails to
	// open.
	PeerListener, ClientListener, AdminListener, HTTPListener net.Listener
	// Dialer opens connections to the peer, client and admin ports of other members, and to the identity provider. If nil, TCP
	// is used. If TLS is configured, the server adds it on top of these connections.
	Dialer Dialer

	waiter    *boot.Waiter  // if set, retries failed startup steps; only Main sets it
	binaryID  uint64        // replaces executable.ID in tests
	clockSkew *atomic.Int64 // see SkewClock
	// tableMemory is the memory limit without the default of the machine's memory. Only Main sets it.
	tableMemory *int64
}

// privateOptions holds the methods that only Connect's own packages call, through [private.Of].
type (
	access[V any]  = private.Access[V]
	privateOptions Options
)

func (*privateOptions) Wrap(o *Options) *privateOptions { return (*privateOptions)(o) }

// SkewClock makes the node add a number of nanoseconds to its wall clock.
func (o *privateOptions) SkewClock(skew *atomic.Int64) { o.clockSkew = skew }

// Dialer opens connections, like [net.Dialer]. Together with the listeners in [Options], it lets a server run on a custom
// network, such as an in-memory network in a testing/synctest test. DialContext is called concurrently, and must return
// when ctx is done. The connections must support deadlines.
type Dialer interface {
	DialContext(ctx context.Context, network, address string) (net.Conn, error)
}

func (o *Options) closeListeners() {
	for _, l := range []net.Listener{o.PeerListener, o.ClientListener, o.AdminListener, o.HTTPListener} {
		if l != nil {
			_ = l.Close() // it may be closed already
		}
	}
}

// ClientAddr returns the address of the client listener. If port 0 was configured, the address has the assigned port.
func (s *Server) ClientAddr() net.Addr { return s.clients.Addr() }

// HTTPAddr returns the address of the HTTP port for typed commands, or nil if there is none.
func (s *Server) HTTPAddr() net.Addr {
	if s.http == nil {
		return nil
	}
	return s.http.Addr()
}

// AdminAddr returns the address of the admin port.
func (s *Server) AdminAddr() net.Addr { return s.admin.Addr() }
