package server

import (
	"context"
	"errors"
	"log/slog"
	"net"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/server/internal/socket"
)

// Options are what a program that embeds a server may want otherwise. The zero value changes nothing.
type Options struct {
	// Logger takes what the server logs; nil = no log. See [Open].
	Logger *slog.Logger
	// Level is from where on Logger logs, if operators may change it with connect log level: the program gives it to the
	// handler of Logger as well. nil = they may not.
	Level *slog.LevelVar
	// Registry gets the metrics of the server until Close, besides /metrics; nil = no other one does.
	Registry prometheus.Registerer

	// Listeners to serve at, instead of ones at the addresses of the configuration. The server closes them, also when it
	// does not open.
	PeerListener, ClientListener, AdminListener, HTTPListener net.Listener
	// Dialer opens the connections to the peer, client and admin ports of other members; nil = TCP. TLS is spoken over what
	// it returns.
	Dialer Dialer
}

// Dialer opens connections, as a [net.Dialer] does. Together with the listeners of [Options] another one puts a server on another
// network, such as one in memory for a test on the virtual clock of testing/synctest. It is called from several goroutines, and
// has to return when ctx ends. Its connections have to support deadlines.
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

// listenOr returns a listener of the options, or listens where the configuration says.
func (s *Server) listenOr(given net.Listener, name, address, instead string) (net.Listener, error) {
	if given != nil {
		return given, nil
	}
	return socket.Listen(name, address, instead, s.backend.Logger)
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

// ClientAddr returns where clients reach the server: the port, where the configuration says 0.
func (s *Server) ClientAddr() net.Addr { return s.clients.Addr() }

// HTTPAddr returns where clients send typed commands as JSON, nil when there is no such listener.
func (s *Server) HTTPAddr() net.Addr {
	if s.http == nil {
		return nil
	}
	return s.http.Addr()
}

// AdminAddr returns where operators reach it.
func (s *Server) AdminAddr() net.Addr { return s.admin.Addr() }

// connectionsOfPort returns how many connections each port for clients can take. There may be one for HTTP too.
func (s *Server) connectionsOfPort(files int) int {
	ports := 1
	if s.backend.Config.Self().HTTP != "" || s.options.HTTPListener != nil {
		ports = 2
	}
	return max(1, socket.ConnectionsFor(ports*s.backend.Config.Limits.Connections, files)/ports)
}
