package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/system/logqueue"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server/internal/commands"
	"github.com/connectraft/connect/server/internal/guard"
	"github.com/connectraft/connect/server/internal/metrics"
	"github.com/connectraft/connect/server/internal/socket"
)

// groupID is the raft group that carries the service.
const groupID = 1

// shutdownTime is how long Close waits for commands in flight before it ends them.
const shutdownTime = 5 * time.Second

// handOverTime is how long Close tries to hand the leadership to another node.
const handOverTime = 2 * time.Second

// Server is a running node of the cluster with its client and admin listeners.
type Server struct {
	config  *config.Config
	service Service
	logger  *slog.Logger
	version string
	begun   time.Time
	members map[uint64]config.Member

	builtins map[string]*builtin // commands that the server answers itself

	options Options
	noWait  context.Context // has ended
	endLog  func()          // writes what waits in the log

	// starting is the node from when its log is open; group is nil until everything is recovered. What
	// the admin listener answers before that needs no more.
	starting atomic.Pointer[node.Node]
	opened   atomic.Bool // all that follows is there, and stays as it is

	node    *node.Node
	group   *node.Group
	metrics *metrics.Metrics
	slow    *metrics.SlowWrites
	clients *clientListener
	admin   *adminListener
	http    *socket.HTTPServer // nil = the configuration has none

	guard    *guard.Guard // nil = everybody may do everything
	alarms   *alarms
	balancer *balancer
	recorder *recorder  // nil until the node is open
	security *guard.TLS // nil until the certificates are read

	closeOnce sync.Once
	closeErr  error
}

// Open starts the node that cfg describes and serves the service: it looks whether the ports are free,
// locks the data directory, recovers what is in it and begins to accept. It returns before the cluster has
// a leader; /readyz says when it has. On an error nothing is left running. The service is this server's
// from now on.
//
// The admin port answers from the first moment: /healthz that the process runs, and /readyz how far the
// recovery is. The client port refuses connections until it has ended, so that clients and load balancers
// go to another node at once.
//
// A nil logger logs nothing. A logger whose handler blocks does not hold up the server: the handler is
// called by a goroutine of its own, in the order of the lines, until Close returns.
//
// A configuration that the program has put together itself is checked here, like one of a file, but for listen.public:
// the program says itself where to listen.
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
		return nil, errors.New("server: the service is empty: make one with Typed, RESP or RESPGroups")
	}
	if service.err != nil {
		return nil, service.err
	}
	if err := checkConfig(cfg); err != nil {
		return nil, err
	}
	logger, endLog := logqueue.Protect(cmp.Or(o.Logger, slog.New(slog.DiscardHandler)))
	s := &Server{
		options: o,
		config:  cfg,
		service: service,
		logger:  logger,
		endLog:  endLog,
		version: buildVersion(),
		begun:   time.Now(),
		members: make(map[uint64]config.Member),
		metrics: metrics.New(service.commands),
		slow:    metrics.NewSlowWrites(logger, cfg.Output.SlowWrite),

		builtins: builtins(),
	}
	for _, m := range cfg.Members {
		s.members[m.ID] = m
	}
	var end context.CancelFunc
	s.noWait, end = context.WithCancel(context.Background())
	end()
	s.alarms = newAlarms(s)
	s.balancer = newBalancer(s)
	if err := s.open(ctx); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	logger.Info("serving", "node", cfg.Node.ID, "cluster", cfg.Cluster.ID, "version", s.version,
		"client", s.clients.listener.Addr(), "admin", s.admin.Addr())
	return s, nil
}

// open looks at the ports first: a port in use is found out before the data directory is touched.
func (s *Server) open(ctx context.Context) error {
	self := s.config.Self()
	var err error
	if s.guard, err = guard.Open(s.config.Access.Users, s.logger, s.metrics); err != nil {
		return err
	}
	if s.security, err = guard.OpenTLS(s.config, s.options.Dialer, s.logger); err != nil {
		return fmt.Errorf("server: %w", err)
	}
	if s.options.ClientListener == nil {
		client, err := socket.Listen("client", self.Client, self.ListenClient, s.logger)
		if err != nil {
			return err
		}
		// A connection would wait for the end of the recovery, and its client with it.
		if err := client.Close(); err != nil {
			return err
		}
	}
	admin, err := s.listenOr(s.options.AdminListener, "admin", self.Admin, self.ListenAdmin)
	if err != nil {
		return err
	}
	s.admin = newAdminListener(s, admin)
	s.admin.Start()
	if err := s.recover(ctx); err != nil {
		return err
	}
	client, err := s.listenOr(s.options.ClientListener, "client", self.Client, self.ListenClient)
	if err != nil {
		return err
	}
	s.clients = newClientListener(s, client)
	s.clients.start()
	if err := s.serveHTTP(self.HTTP); err != nil {
		return err
	}
	if r := s.options.Registry; r != nil {
		if err := s.metrics.Register(r, s.nodeCollector(nil)); err != nil {
			return err
		}
	}
	s.alarms.start()
	s.balancer.start()
	s.opened.Store(true)
	return nil
}

// serveHTTP begins to take typed commands over HTTP, if that is wanted.
func (s *Server) serveHTTP(address string) error {
	if address == "" && s.options.HTTPListener == nil {
		return nil
	}
	if !s.service.commands.AreTyped() {
		return errors.New("server: there is an address for HTTP, and the commands of the service are not typed: " +
			"make the service with Typed, or leave out http in [[member]]")
	}
	l, err := s.listenOr(s.options.HTTPListener, "http", address, "")
	if err != nil {
		return err
	}
	s.http = newClientHTTP(s, l)
	s.http.Start()
	return nil
}

// recover opens the node and starts its first group, unless ctx ends.
func (s *Server) recover(ctx context.Context) error {
	self, options := s.config.Self(), nodeOptions(s.config, &s.service, s.logger)
	options.Machines = s.alarms.watch(s.service.machines)
	options.Observer = s.metrics.Observer(s.slow)
	s.security.Configure(&options)
	if d := s.options.Dialer; d != nil {
		options.PeerDial = func(ctx context.Context, address string) (net.Conn, error) { return d.DialContext(ctx, "tcp", address) }
	}
	var err error
	options.PeerListener, err = s.listenOr(s.options.PeerListener, "peer", self.Peer, self.ListenPeer)
	if err != nil {
		return err
	}
	n, err := node.Open(options) // which closes the listener
	if err != nil {
		return err
	}
	s.node = n
	s.metrics.CountEvents(n)
	s.starting.Store(n)
	s.recorder = newRecorder(s)
	s.recorder.start()
	stop := context.AfterFunc(ctx, func() { _ = n.Close() }) // Close tells the error
	defer stop()
	machine, err := options.Machines(groupID)
	if err != nil {
		return err
	}
	s.group, err = n.StartGroup(groupID, machine)
	return err
}

// Done is closed when the node cannot go on, for example because a sync of its log failed. Err
// tells why; all that is left to do is Close.
func (s *Server) Done() <-chan struct{} { return s.node.Done() }

// Err returns why the node cannot go on, or nil.
func (s *Server) Err() error { return s.node.Err() }

// Close stops accepting, lets commands in flight finish for at most five seconds, and ends
// everything that Open started. What was acknowledged is on disk. Close may be called again.
func (s *Server) Close() error {
	s.closeOnce.Do(func() { s.closeErr = s.close() })
	return s.closeErr
}

func (s *Server) close() error {
	ctx, cancel := context.WithTimeout(context.Background(), shutdownTime)
	defer cancel()
	s.balancer.stop()
	s.guard.Close()
	if s.opened.Load() && s.hasOthers() {
		s.handOver()
	}
	s.metrics.Unregister()
	s.alarms.stop()
	var draining sync.WaitGroup // both at once, so that neither uses up the time of the other
	if s.http != nil {
		draining.Go(func() { s.http.Drain(ctx) })
	}
	if s.clients != nil {
		s.clients.drain(ctx)
	}
	draining.Wait()
	var err error
	if s.node != nil {
		err = s.node.Close() // finishes the calls that are left
		s.metrics.WaitForEvents()
	}
	if s.recorder != nil {
		s.recorder.close()
	}
	if s.clients != nil {
		s.clients.close()
	}
	if s.http != nil {
		s.http.Close()
	}
	if s.admin != nil {
		s.admin.Close()
	}
	if s.security != nil {
		s.security.Close()
	}
	s.endLog()
	return err
}

// hasOthers reports whether any group has a voter to hand over to.
func (s *Server) hasOthers() bool {
	for _, g := range s.node.Groups() {
		if len(g.Membership().Voters) > 1 {
			return true
		}
	}
	return false
}

// handOver gives the leadership away, so that the others need not notice first that it is gone.
func (s *Server) handOver() {
	ctx, cancel := context.WithTimeout(context.Background(), handOverTime)
	defer cancel()
	if err := s.node.Drain(ctx); err != nil {
		s.logger.Warn("leadership not handed over", "error", err)
	}
}

// Run opens a server and serves until ctx ends, which is no error, or the node cannot go on.
func Run(ctx context.Context, cfg *config.Config, service Service, logger *slog.Logger) error {
	return runWith(ctx, cfg, service, Options{Logger: logger})
}

func runWith(ctx context.Context, cfg *config.Config, service Service, o Options) error {
	logger, endLog := logqueue.Protect(cmp.Or(o.Logger, slog.New(slog.DiscardHandler)))
	defer endLog()
	o.Logger = logger
	s, err := open(ctx, cfg, service, o)
	switch {
	case err != nil && ctx.Err() != nil && errors.Is(err, node.ErrClosed):
		logger.Info("stopped before the recovery had ended", "reason", context.Cause(ctx))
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
	if err = errors.Join(err, s.Close()); err == nil {
		logger.Info("stopped")
	}
	return err
}

// groupOf returns a group by what clients call it: 0 is the first one. It is nil for a group that
// does not run on this node.
func (s *Server) groupOf(id uint64) *node.Group {
	if id == 0 || id == groupID {
		return s.group
	}
	return s.node.Group(id)
}

// noGroup is what a client is told whose group groupOf does not find.
func noGroup(id uint64) string {
	return fmt.Sprintf("NOGROUP group %d does not run on this node; not applied", id)
}

// startCommand gives a command to the log or a query to the state machine. The payload's memory
// passes on.
func startCommand(g *node.Group, payload []byte, kind commands.Kind) node.Call {
	if kind == commands.Write {
		return g.Go(payload)
	}
	return g.GoRead(payload, node.Linearizable)
}

// failure says what a client is told about err.
func (s *Server) failure(err error, kind commands.Kind) failure {
	return failureOf(err, kind, s.address)
}

// address returns the client address of a node, or "" for an unknown one. What the group
// says of its members counts, and the configuration for what it does not say.
func (s *Server) address(id uint64) string {
	if m, ok := s.group.Member(id); ok && m.Client != "" {
		return m.Client
	}
	return s.members[id].Client
}

// leaderHint returns the client address of a group's leader when it is another node, else "".
func (s *Server) leaderHint(g *node.Group) string {
	leader := g.Leader()
	if leader == s.config.Node.ID {
		return ""
	}
	return s.address(leader)
}

// buildVersion is the version of the module that the program was built from.
func buildVersion() string {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return "unknown"
	}
	version := info.Main.Version
	for _, setting := range info.Settings {
		if setting.Key == "vcs.revision" && (version == "" || version == "(devel)") {
			version = setting.Value[:min(len(setting.Value), 12)]
		}
	}
	if version == "" {
		version = "(devel)"
	}
	return version
}

// observe counts one command of a group, and logs a write that took long if this node does not lead the group. spec is nil for a
// transaction.
func (s *Server) observe(g *node.Group, spec *commands.Spec, kind commands.Kind, err error, took time.Duration) {
	s.metrics.Observe(spec, kind, err, took)
	if kind != commands.Write || !s.slow.IsSlow(took) {
		return
	}
	if leader := g.Leader(); leader != s.config.Node.ID {
		s.slow.LogForwarded(g.ID(), leader, took, err)
	}
}

// nodeCollector returns the metrics of the node, which is open, with those of some groups; nil = of all.
func (s *Server) nodeCollector(groups []uint64) *metrics.NodeCollector {
	return &metrics.NodeCollector{Node: s.starting.Load(), Dir: s.config.Node.Data, Certificates: s.security.Keeper, Groups: groups}
}

// AskAdmin sends a GET request to the admin port of a member. onBehalfOf is the request that this one is made for, or nil.
func (s *Server) AskAdmin(ctx context.Context, id uint64, address, path string, onBehalfOf *http.Request) (*http.Response, error) {
	scheme, transport := s.security.ToAdmin(id)
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, scheme+address+path, nil)
	if err != nil {
		return nil, err
	}
	s.guard.Sign(request, onBehalfOf)
	return transport.RoundTrip(request)
}
