package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"sync"
	"time"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/operate/stored"
	"github.com/connectraft/connect/internal/system/logqueue"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server/internal/adminport"
	"github.com/connectraft/connect/server/internal/alarms"
	"github.com/connectraft/connect/server/internal/backend"
	"github.com/connectraft/connect/server/internal/balance"
	"github.com/connectraft/connect/server/internal/boot"
	"github.com/connectraft/connect/server/internal/clientport"
	"github.com/connectraft/connect/server/internal/databases"
	"github.com/connectraft/connect/server/internal/frames"
	"github.com/connectraft/connect/server/internal/guard"
	"github.com/connectraft/connect/server/internal/httpapi"
	"github.com/connectraft/connect/server/internal/redis"
	"github.com/connectraft/connect/server/internal/socket"
)

// shutdownTime is how long Close waits for commands in flight before it ends them.
const shutdownTime = 5 * time.Second

// closeTime bounds Close as a whole. A running function of the service cannot be interrupted, and neither can an fsync.
const closeTime = 2 * shutdownTime

// handOverTime is how long Close tries to hand the leadership to another node.
const handOverTime = 2 * time.Second

// Server is a running node of the cluster with its client and admin listeners.
type Server struct {
	backend *backend.Backend // the node, and everything else that the ports share
	service Service
	options Options
	endLog  func() // writes the lines that are still queued

	// The types of the program and those in the data directory, once the node is open; nil for a service of words.
	types  *stored.Types
	record *stored.Record

	clients *clientport.Port
	admin   *adminport.Port
	http    *socket.HTTPServer // nil = the configuration has no address for it

	alarms   *alarms.Clock
	balancer *balance.Balancer

	logReferencesOnce sync.Once // see logFreezes

	closeOnce sync.Once
	closed    chan struct{}
	closeErr  error // is set before closed is closed
}

// Open starts the node that cfg describes and serves the service. It checks that the ports are free, locks the data
// directory, recovers the state and starts accepting clients. It does not wait for a leader; use [Server.WaitReady] for
// that. If Open fails, nothing is left running. The service must not be reused for another server. Unlike [Main], Open
// fails immediately if a port, file or disk is unavailable.
//
// The admin port is available during recovery: /healthz reports that the process is alive, and /readyz reports the
// progress. The client port refuses connections until recovery is complete, so that clients and load balancers fail over
// immediately.
//
// A nil logger disables logging. A slow log handler does not block the server: records are passed to the handler in order,
// on a separate goroutine, until Close returns.
//
// Open validates cfg like config.Load, except that non-loopback addresses do not require listen.public.
func Open(cfg *config.Config, service Service, logger *slog.Logger) (*Server, error) {
	return open(context.Background(), cfg, service, Options{Logger: logger})
}

// open is Open that gives up when ctx ends.
func open(ctx context.Context, cfg *config.Config, service Service, o Options) (_ *Server, err error) {
	defer func() {
		if err != nil {
			o.closeListeners()
		}
	}()
	if service.machines == nil {
		return nil, errors.New("server: the service is empty: create one with Typed, RESP or RESPGroups")
	}
	if service.err != nil {
		return nil, service.err
	}
	if err := checkConfig(cfg); err != nil {
		return nil, err
	}
	logger, endLog := logqueue.Protect(cmp.Or(o.Logger, slog.New(slog.DiscardHandler)))
	b := backend.New(cfg, service.commands, service.databases, logger)
	b.WaitsFor = o.waiter.Reason
	s := &Server{backend: b, service: service, options: o, endLog: endLog}
	s.alarms = alarms.New(b)
	s.balancer = balance.NewBalancer(b)
	if err := s.open(ctx); err != nil {
		return nil, errors.Join(err, s.closeAndWait())
	}
	logger.Info("serving", "node", cfg.Node.ID, "cluster", cfg.Cluster.ID, "version", s.backend.Version,
		"client", s.clients.Addr(), "admin", s.admin.Addr(), "data", dataDir(cfg, logger))
	return s, nil
}

// open starts the parts of the server in order. It checks the ports first, so that a port in use is found before the
// data directory is touched. The admin port comes before the others, so that /readyz can say what the server waits for.
func (s *Server) open(ctx context.Context) error {
	b := s.backend
	self := b.Config.Self()
	if err := s.options.waiter.Do(ctx, s.openGuards); err != nil {
		return err
	}
	admin, err := s.awaitListener(ctx, s.options.AdminListener, "admin", self.Admin, self.ListenAdmin)
	if err != nil {
		return err
	}
	s.admin = adminport.New(b, admin, adminport.Options{CheckGroup: s.service.checkGroup, CheckProgram: s.checkProgram,
		OnDrain: s.balancer.Pause, Level: s.options.Level, Clients: func() adminport.ClientPort { return s.clients }})
	s.admin.Start()
	if err := s.awaitFreePort(ctx, s.options.ClientListener, "client", self.Client, self.ListenClient); err != nil {
		return err
	}
	if err := s.awaitFreePort(ctx, s.options.HTTPListener, "http", self.HTTP, ""); err != nil {
		return err
	}
	if err := s.recover(ctx); err != nil {
		return err
	}
	client, err := s.awaitListener(ctx, s.options.ClientListener, "client", self.Client, self.ListenClient)
	if err != nil {
		return err
	}
	s.clients = clientport.New(b, client, s.connectionsOfPort(socket.OpenFiles()),
		frames.New(b), redis.New(b))
	s.clients.Start()
	if err := s.serveHTTP(ctx, self.HTTP); err != nil {
		return err
	}
	if r := s.options.Registry; r != nil {
		if err := b.Metrics.Register(r, b.NodeCollector(nil)); err != nil {
			return err
		}
	}
	s.alarms.Start()
	s.balancer.Start()
	b.MarkServing()
	return nil
}

// openGuards reads the users and the certificates. After an error it may be called again.
func (s *Server) openGuards() (err error) {
	b := s.backend
	if b.Guard == nil {
		if b.Guard, err = guard.Open(b.Config.Access.Users, b.Logger, b.Metrics); err != nil {
			return err
		}
	}
	if b.TLS, err = guard.OpenTLS(b.Config, s.options.Dialer, b.Logger); err != nil {
		return fmt.Errorf("server: %w", err)
	}
	return nil
}

// serveHTTP starts the HTTP port for typed commands, if the server has one.
func (s *Server) serveHTTP(ctx context.Context, address string) error {
	if address == "" && s.options.HTTPListener == nil {
		return nil
	}
	if !s.backend.Commands.AreTyped() {
		return errors.New("server: the HTTP port requires a typed service: create the service with Typed, or remove http from [[member]]")
	}
	l, err := s.awaitListener(ctx, s.options.HTTPListener, "http", address, "")
	if err != nil {
		return err
	}
	s.http = httpapi.New(s.backend, l, s.connectionsOfPort(socket.OpenFiles()))
	s.http.Start()
	return nil
}

// recover opens the node and starts its first group, unless ctx ends.
func (s *Server) recover(ctx context.Context) error {
	self, options := s.backend.Config.Self(), nodeOptions(s.backend.Config, &s.service, s.backend.Logger)
	options.Machines = s.newMachine
	options.CheckStorage = s.admitProgram
	options.Questions = &s.backend.Questions
	options.Memory, options.Responses = s.backend.Heap, s.backend.Responses
	options.Frees = func(command []byte) bool {
		return s.service.commands.Frees(command) || databases.Commands.Frees(command)
	}
	options.Allocates = s.service.commands.Allocates(s.backend.Heap.Limit())
	options.Observer = s.backend.Observer()
	s.backend.TLS.Configure(&options)
	if d := s.options.Dialer; d != nil {
		options.PeerDial = func(ctx context.Context, address string) (net.Conn, error) { return d.DialContext(ctx, "tcp", address) }
	}
	var n *node.Node
	err := s.options.waiter.Do(ctx, func() (err error) {
		if err := s.options.waiter.CheckMounted(os.DirFS("/"), options.Dir); err != nil {
			return err
		}
		if options.PeerListener, err = s.listenOr(ctx, s.options.PeerListener, "peer", self.Peer, self.ListenPeer); err != nil {
			return err
		}
		n, err = node.Open(options) // which closes the listener
		return err
	})
	if err != nil {
		return err
	}
	s.backend.Metrics.CountEvents(n)
	s.backend.SetNode(n)
	s.admin.StartRecording()
	stop := context.AfterFunc(ctx, func() { _ = n.Close() }) // Server.Close reports the error
	defer stop()
	machine, err := s.newMachine(backend.FirstGroup)
	if err != nil {
		return err
	}
	s.backend.First, err = n.StartGroup(backend.FirstGroup, machine)
	if err == nil && s.service.numbered > 0 {
		s.backend.Numbers = databases.StartKeeper(n, s.backend.First, s.service.numbered, s.backend.ElectionTimeout())
	}
	return err
}

// Done returns a channel that is closed when the node fails, for example after a failed WAL fsync. [Server.Err] then
// returns the cause, and the caller must still call Close.
func (s *Server) Done() <-chan struct{} { return s.backend.Node.Done() }

// Err returns the error that caused the node to fail, or nil.
func (s *Server) Err() error { return s.backend.Node.Err() }

// Close stops accepting connections, waits up to five seconds for commands in flight, and shuts the server down. All
// acknowledged writes are already durable.
//
// Close returns within ten seconds. If a state machine call or a disk operation is still running by then, the error matches
// [context.DeadlineExceeded]. The shutdown continues in the background, and the data directory stays locked until it
// completes. Call Close again to continue waiting.
func (s *Server) Close() error {
	select {
	case <-s.beginClose():
		return s.closeErr
	case <-time.After(closeTime):
		return fmt.Errorf("server: shutdown timed out after %v: a command or a disk operation is still running: %w",
			closeTime, context.DeadlineExceeded)
	}
}

// closeAndWait is Close without a time limit, for callers that cannot return a server to wait on.
func (s *Server) closeAndWait() error {
	<-s.beginClose()
	return s.closeErr
}

// beginClose starts the shutdown once, and returns the channel that is closed when it is complete.
func (s *Server) beginClose() <-chan struct{} {
	s.closeOnce.Do(func() {
		s.closed = make(chan struct{})
		go func() {
			defer close(s.closed)
			s.closeErr = s.close()
		}()
	})
	return s.closed
}

func (s *Server) close() error {
	ctx, cancel := context.WithTimeout(context.Background(), shutdownTime)
	defer cancel()
	s.balancer.Stop()
	s.backend.Guard.Close()
	if s.backend.IsOpen() && s.hasOtherVoters() {
		s.handOver()
	}
	s.backend.Metrics.Unregister()
	s.alarms.Stop()
	s.backend.Numbers.Stop()
	s.backend.MarkStopping()
	s.backend.Follow.Close()    // first: a connection with a subscriber would never finish
	var draining sync.WaitGroup // both at once, so that neither uses up the time of the other
	if s.http != nil {
		draining.Go(func() { s.http.Drain(ctx) })
	}
	if s.clients != nil {
		s.clients.Drain(ctx)
	}
	draining.Wait()
	var err error
	if s.backend.Node != nil {
		err = s.backend.Node.Close() // finishes the calls that are left
		s.backend.Metrics.WaitForEvents()
	}
	if s.clients != nil {
		s.clients.Close()
	}
	if s.http != nil {
		s.http.Close()
	}
	if s.admin != nil {
		s.admin.Close()
	}
	if s.backend.TLS != nil {
		s.backend.TLS.Close()
	}
	s.endLog()
	return err
}

// hasOtherVoters reports whether any group has another voter to hand its leadership to.
func (s *Server) hasOtherVoters() bool {
	for _, g := range s.backend.Node.Groups() {
		if len(g.Membership().Voters) > 1 {
			return true
		}
	}
	return false
}

// handOver transfers this node's leaderships, so that the other members need not wait for an election timeout.
func (s *Server) handOver() {
	ctx, cancel := context.WithTimeout(context.Background(), handOverTime)
	defer cancel()
	if err := s.backend.Node.Drain(ctx); err != nil {
		s.backend.Logger.Warn("failed to transfer leadership before shutdown", "error", err)
	}
}

// Run opens a server and serves until ctx is done or the node fails. Cancellation is not an error. Run returns when the
// shutdown is complete, however long a running command takes.
func Run(ctx context.Context, cfg *config.Config, service Service, logger *slog.Logger) error {
	return runWith(ctx, cfg, service, Options{Logger: logger})
}

func runWith(ctx context.Context, cfg *config.Config, service Service, o Options) error {
	logger, endLog := logqueue.Protect(cmp.Or(o.Logger, slog.New(slog.DiscardHandler)))
	defer endLog()
	o.Logger = logger
	s, err := open(ctx, cfg, service, o)
	switch {
	case ctx.Err() != nil && (errors.Is(err, boot.ErrStopped) || errors.Is(err, ctx.Err())):
		logger.Info("stopped while waiting to start", "reason", context.Cause(ctx))
		return nil
	case err != nil && ctx.Err() != nil && errors.Is(err, node.ErrClosed):
		logger.Info("stopped during recovery", "reason", context.Cause(ctx))
		return nil
	case err != nil:
		return err
	}
	select {
	case <-ctx.Done():
		logger.Info("stopping", "reason", context.Cause(ctx))
	case <-s.Done():
		err = s.Err()
	}
	if err = errors.Join(err, s.closeAndWait()); err == nil {
		logger.Info("stopped")
	}
	return err
}
