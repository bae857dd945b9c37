package server

import (
	"context"
	"errors"
	"log/slog"
	"net"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/server/internal/boot"
	"github.com/connectraft/connect/server/internal/socket"
)

// Options are further settings for a program that embeds a server. The zero value has the defaults.
type Options struct {
	// Logger receives the log of the server; nil = no log. See [Open].
	Logger *slog.Logger
	// Level lets operators change the level of the log with connect log level. Give the same variable to the handler of
	// Logger. nil = operators cannot change it.
	Level *slog.LevelVar
	// Registry gets the metrics of the server until Close, in addition to /metrics; nil = only /metrics has them.
	Registry prometheus.Registerer

	// Listeners to use instead of the addresses in the configuration. The server closes them, also when it fails to
	// open.
	PeerListener, ClientListener, AdminListener, HTTPListener net.Listener
	// Dialer opens the connections to the peer, client and admin ports of other members; nil = TCP. TLS runs over the
	// connections that it returns.
	Dialer Dialer

	waiter *boot.Waiter // of Main; nil = every error ends the start
}

// Dialer opens connections, as a [net.Dialer] does. With a Dialer and the listeners of [Options], a server can run on
// another network, such as one in memory for a test on the virtual clock of testing/synctest. DialContext is called
// from several goroutines, and has to return when ctx is done. Its connections have to support deadlines.
type Dialer interface {
	DialContext(ctx context.Context, network, address string) (net.Conn, error)
}

// OpenWith is [Open] with options.
func OpenWith(cfg *config.Config, service Service, options Options) (*Server, error) {
	return open(context.Background(), cfg, service, options)
}

func (o *Options) closeListeners() {
	for _, l := range []net.Listener{o.PeerListener, o.ClientListener, o.AdminListener, o.HTTPListener} {
		if l != nil {
			_ = l.Close() // it may be closed already
		}
	}
}

// checkConfig refuses a configuration that Load would refuse.
func checkConfig(cfg *config.Config) error {
	if cfg == nil {
		return errors.New("server: the configuration is nil")
	}
	checked := *cfg
	checked.Listen.Public = true
	return checked.Validate()
}

// ClientAddr returns the address of the client port, with the real port if the configuration says 0.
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

// connectionsOfPort returns how many connections each port for clients can take with a limit of so many open files. The
// client port and the HTTP port share the limit.
func (s *Server) connectionsOfPort(files int) int {
	ports := 1
	if s.backend.Config.Self().HTTP != "" || s.options.HTTPListener != nil {
		ports = 2
	}
	return max(1, socket.ConnectionsFor(ports*s.backend.Config.Limits.Connections, files)/ports)
}
