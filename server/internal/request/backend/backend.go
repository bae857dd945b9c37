// Package backend holds the state and the helpers that the client, HTTP and admin ports share. Every protocol admits a command
// with [Backend.Validate] or [Backend.CheckSupported], starts it on a [Backend.Group], counts it with [Backend.Observe] and
// converts an error with [Backend.Failure], so that all of them behave alike.
package backend

import (
	"cmp"
	"context"
	"log/slog"
	"runtime/debug"
	"slices"
	"sync/atomic"
	"time"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/raft/peerrpc"
	"github.com/connectraft/connect/internal/raft/rollout"
	"github.com/connectraft/connect/internal/shard"
	"github.com/connectraft/connect/internal/system/inflight"
	"github.com/connectraft/connect/internal/system/memory"
	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server/internal/commands"
	"github.com/connectraft/connect/server/internal/request/auth"
	"github.com/connectraft/connect/server/internal/request/metrics"
	"github.com/connectraft/connect/server/internal/request/socket"
	"github.com/connectraft/connect/server/internal/request/watch"
)

// FirstGroup is the group that every cluster has. Commands go to it unless the client names another one.
const FirstGroup = 1

// responseBytesMin is the least budget for responses. A low limits.inflight_bytes is meant for commands.
const responseBytesMin = 16 << 20

// Backend is the state that the ports of a server share. Package server fills it in while it opens; no field changes
// once it is set.
type Backend struct {
	Config    *config.Config
	Commands  commands.Table
	Databases int // the number of Redis databases; if 0, SELECT selects a Raft group
	Logger    *slog.Logger
	Metrics   *metrics.Metrics
	Version   string // the version of the binary
	Started   time.Time
	// Memory is the budget of all clients for large commands that are still arriving. The node limits the commands that
	// have arrived, except that an HTTP request keeps its share until the response, because it may wait for the node.
	Memory    *socket.Budget
	Heap      *memory.Monitor     // decides when writes are rejected for lack of memory
	Responses *inflight.Responses // see HoldResponse
	Watches   *watch.Hub          // the clients that watch reads
	PeerRPC   peerrpc.Exchange    // queries peers for their Pub/Sub counts
	Rollout   rollout.Link        // see package activation

	// These are set before any port starts.
	Guard *auth.Guard // nil if authentication is disabled
	TLS   *auth.TLS
	// WaitsFor returns the error that holds up the start, such as a port in use, or nil.
	WaitsFor func() error

	// These are set before the ports for clients start. The admin port starts earlier, and uses them once IsOpen is true.
	Node           *node.Node // see SetNode
	DefaultGroup   *node.Group
	DatabaseLayout DatabaseLayout // nil unless the service was created with server.RESPDatabases

	phase     atomic.Int32 // see ready.go
	earlyNode atomic.Pointer[node.Node]

	members  map[uint64]config.Member // of the configuration
	slow     *metrics.SlowWrites
	decoding decodingBudget
	noWait   context.Context // is cancelled
}

// DatabaseLayout tracks which numbers identify Redis databases rather than Raft groups. Requests on every port must respect it.
type DatabaseLayout interface {
	// Await blocks until writes to group 1 may be proposed.
	Await(ctx context.Context) error
	// CreateGroup creates a group, unless that would hide a database.
	CreateGroup(ctx context.Context, id uint64) error
}

// New makes a backend without a node.
func New(cfg *config.Config, table commands.Table, databaseCount int, logger *slog.Logger) *Backend {
	noWait, cancel := context.WithCancel(context.Background())
	cancel()
	b := &Backend{
		Config:    cfg,
		Commands:  table,
		Databases: databaseCount,
		Logger:    logger,
		Metrics:   metrics.New(table),
		Version:   BuildVersion(),
		Started:   time.Now(),
		WaitsFor:  func() error { return nil },
		// A growing buffer may be twice as large as its command, so one command always fits.
		Memory:  socket.NewBudget(cfg.Limits.InflightBytes + 4*cfg.Limits.Command),
		members: make(map[uint64]config.Member),
		slow:    metrics.NewSlowWrites(logger, cfg.Output.SlowWrite),
		noWait:  noWait,
	}
	for _, m := range cfg.Members {
		b.members[m.ID] = m
	}
	b.Heap = memory.NewMonitor(memory.Limit(cfg.Limits.Memory), logger)
	b.Responses = inflight.New(max(cfg.Limits.InflightBytes, responseBytesMin))
	limits := config.Default().Limits
	b.Watches = watch.New(watch.Options{
		Subscribers:     cmp.Or(cfg.Limits.Subscribers, limits.Subscribers),
		Bytes:           cmp.Or(cfg.Limits.SubscribedBytes, limits.SubscribedBytes),
		ElectionTimeout: b.ElectionTimeout(),
		IsVolatile:      table.IsVolatile,
		Generation:      func() string { return b.Node.Generation() },
		Dispatcher:      b.dispatcher,
		Peers:           &b.PeerRPC,
		Owns:            b.Owns,
	})
	b.PeerRPC.HandleWatchFrame = b.Watches.HandleFrame
	b.Metrics.AddSubscribers(b.WatchStats)
	b.decoding.init(table)
	b.Heap.Track(memory.Requests, func() int64 { return b.Memory.Used() + b.decoding.used.Load() })
	b.Heap.Track(memory.Responses, b.Responses.Used)
	return b
}

// ShardCount returns the number of shards, or 0 if the cluster is not sharded.
func (b *Backend) ShardCount() int { return b.Config.Shards.Count }

// ElectionTimeout returns how long a follower waits for a silent leader.
func (b *Backend) ElectionTimeout() time.Duration {
	return time.Duration(b.Config.Raft.ElectionTicks) * b.Config.Raft.Tick
}

// dispatcher implements watch.Options.Dispatcher. A peer's frame may arrive before the node is set.
func (b *Backend) dispatcher(id uint64) *node.Group {
	if n := b.EarlyNode(); n != nil && shard.IsGroup(id, b.Config.Shards.Count) {
		return private.Of(n).Route(id)
	}
	return nil
}

// MayStart reports whether a group that does not run on this node may be about to: the catalog has it, or may be out of date.
func (b *Backend) MayStart(id uint64) bool {
	return b.DefaultGroup.Ready() != nil || slices.Contains(private.Of(b.Node).KnownGroups(), id)
}

// AwaitDatabaseLayout blocks a write to group 1 until the node has determined, at startup, whether the cluster uses
// separate Redis databases.
func (b *Backend) AwaitDatabaseLayout(ctx context.Context, g *node.Group, kind commands.Kind) error {
	if b.DatabaseLayout == nil || kind == commands.Read || g != b.DefaultGroup {
		return nil
	}
	return b.DatabaseLayout.Await(ctx)
}

// CreateGroup creates a group, unless that would hide a database.
func (b *Backend) CreateGroup(ctx context.Context, id uint64) error {
	if b.DatabaseLayout != nil {
		return b.DatabaseLayout.CreateGroup(ctx, id)
	}
	return b.Node.CreateGroup(ctx, id)
}

// CheckDatabaseLayout is like AwaitDatabaseLayout, but returns an error instead of blocking.
func (b *Backend) CheckDatabaseLayout(g *node.Group, kind commands.Kind) error {
	return b.AwaitDatabaseLayout(b.noWait, g, kind)
}

// Observer returns the observer for write latencies.
func (b *Backend) Observer() node.Observer { return b.Metrics.Observer(b.slow) }

// NodeCollector returns a collector for the node, whose log has to be open. groups selects groups; nil = all.
func (b *Backend) NodeCollector(groups []uint64) *metrics.NodeCollector {
	return &metrics.NodeCollector{Node: b.EarlyNode(), Dir: b.Config.Node.Data, Certificates: b.TLS.Keeper, Groups: groups,
		Heap: b.Heap}
}

// WatchStats returns the watch statistics, as the metrics, the admin API and INFO report them.
func (b *Backend) WatchStats() admin.Subscribers {
	s := b.Watches.Stats()
	limit, limitBytes := b.Watches.Limits()
	return admin.Subscribers{Count: s.Subscribers, Limit: limit, Reads: s.Reads, Bytes: s.Bytes, LimitBytes: limitBytes,
		Runs: s.Runs, Answers: s.Sent, Refused: s.Refused}
}

// MemoryStatus returns the memory statistics of the admin API.
func (b *Backend) MemoryStatus() admin.Memory {
	pressure := b.Heap.Pressure()
	m := admin.Memory{LiveBytes: b.Heap.Live(), LimitBytes: b.Heap.Limit(), Full: pressure >= memory.WritesRejected,
		TimersSuspended: pressure >= memory.TimersSuspended, EffectsPaused: pressure >= memory.EffectsPaused}
	if m.Full {
		m.Cause = b.Heap.Usage().Cause()
	}
	return m
}

// CommandBytes is how large a RESP command may be: a value of limits.command bytes, plus room for its key, the name
// of the command and their lengths.
func CommandBytes(c *config.Config) int {
	const besides, most = 4 << 10, 32 << 20
	return int(min(c.Limits.Command+besides, most))
}

// BuildVersion is the version of the module that the program was built from.
func BuildVersion() string {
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
