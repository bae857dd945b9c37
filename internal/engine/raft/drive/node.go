package drive

import (
	"log/slog"
	"sync/atomic"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/clocks"
	"github.com/connectraft/connect/internal/engine/cluster/placement"
	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/engine/rollout"
	"github.com/connectraft/connect/internal/engine/shard"
	"github.com/connectraft/connect/internal/engine/slow"
	"github.com/connectraft/connect/internal/system/inflight"
	"github.com/connectraft/connect/transport"
	"github.com/connectraft/connect/wal"
)

// Options are the options of package node that this package needs.
type Options struct {
	Tick           time.Duration
	ElectionTicks  int
	HeartbeatTicks int
	// Lease is how long a leader may serve lease reads, measured from the start of a ReadIndex round.
	Lease time.Duration
	// RequestTimeout is the time within which admitted writes should be applied, or 0 for no limit.
	RequestTimeout time.Duration
	// SyncTimeout is how long an fsync may take before the disk is considered stalled.
	SyncTimeout   time.Duration
	CommandBytes  int
	EntryBytes    int
	InflightBytes int64
	// BusyGroups is the number of concurrently writing groups at which an event loop starts to batch more; see busyDelay.
	BusyGroups      int
	SnapshotEntries uint64 // zero means automatic; see Applier.snapshotEntries
	SnapshotBytes   int64

	ClusterName string
	// Member is the node ID from the configuration. Unlike the replica ID, it does not change when the node rejoins.
	Member uint64
	// HasConfiguredPeers is true if the configuration lists any other node.
	HasConfiguredPeers bool
	// StoredMembers lists the replicas in the lowest group's newest snapshot, as of the start of the node.
	StoredMembers []uint64
	// Join is true if this node must join an existing cluster instead of bootstrapping, even if it is configured as an initial member.
	Join bool
	// LeaderRanks is replica.Config.LeaderRanks.
	LeaderRanks map[uint64]int

	Shards placement.Config
}

// ElectionTimeout is the shortest time after which a follower considers its leader dead.
func (o *Options) ElectionTimeout() time.Duration { return time.Duration(o.ElectionTicks) * o.Tick }

// IsShard reports whether a group is a shard.
func (o *Options) IsShard(group uint64) bool { return shard.IsGroup(group, o.Shards.Count) }

// Network carries frames to the other nodes. No call blocks. An error means that the frame was certainly not sent.
type Network interface {
	SendRaft(to, group uint64, messages []*pb.Message)
	Send(to, group uint64, kind transport.Kind, payload []byte) error
	SendUrgent(to, group uint64, kind transport.Kind, payload []byte) error
	Peers() []uint64 // the nodes that may be connected
}

// Process is what this package needs from the program that runs the node: package node, or the simulation.
type Process interface {
	// Fail stops the node after a WAL failure. No further write is acknowledged.
	Fail(err error)
	// Maintain queues work for the log writer, which runs it between two writes.
	Maintain(work func())
	// MaintainNextTick calls Maintain after one tick.
	MaintainNextTick(work func())
	// RunOnLogWriter runs work on the log writer and waits for the result. It is used only during startup.
	RunOnLogWriter(work func() error) error
	// Append appends an update to the WAL and waits for the result. It is used only during startup.
	Append(wal.Update) error
	// Read runs work, which reads the log for a peer, in the background. It drops work if too many such reads are
	// running; the peer retries.
	Read(work func())
	// Random returns a random number.
	Random() uint64
	// Emit publishes a notification that concerns the whole node.
	Emit(Notification)
	// Rejection returns the reason why a peer rejects this node's incarnation, or "" if no peer does.
	Rejection() string
	// CatalogChanged starts and stops groups so that the running ones match the catalog.
	CatalogChanged(*apply.Catalog)
	// Members returns the other members of all local groups, whether or not they are connected.
	Members() []uint64
	// Yield lets other goroutines run, so that callers can submit their next commands.
	Yield()
	// Each calls visit for every group that runs.
	Each(visit func(*Group))
}

// Node is the state that all groups in a process share.
type Node struct {
	Options
	Logger   *slog.Logger
	Clock    *clocks.Clock
	Network  Network
	Process  Process
	Peers    *Peers
	Disk     Disk
	Memory   Memory
	Tables   Tables
	Formats  rollout.Gate
	Forwards Forwards
	Closing  atomic.Bool
	Failed   atomic.Bool
	// Responses limits the memory of responses that have not been delivered yet. If it is nil, there is no limit.
	Responses *inflight.Responses
	// Report holds the latency statistics that are sent with each node heartbeat, or nil.
	Report atomic.Pointer[slow.Report]
	// ShardManager is set before the event loops run. If it is nil, the shard map and the catalog stay empty.
	ShardManager ShardManager
	// ExplainRejoin returns the error for calls to a group that this replica is rejoining, and nil for other groups. It may be nil.
	ExplainRejoin func(*Group) error
	// IsBlocked reports whether no bytes reach a peer on the connection that carries entries. It may be nil.
	IsBlocked func(peer uint64) bool
	// SteppedDown is set when a leader steps down for that reason. Its reader clears it.
	SteppedDown atomic.Bool

	shardView shardView
	ownLog    atomic.Pointer[nodeLog] // see SetLog
	identity  atomic.Pointer[Identity]
	conflict  atomic.Pointer[Conflict] // see SetConflict
	// first is this node's replica of group 1, or nil until its state is loaded.
	first atomic.Pointer[Group]
	// stopAnnouncements counts the calls of AnnounceStop that have not been withdrawn.
	stopAnnouncements atomic.Int32
	// dispatchers maps each shard to its dispatcher. It does not change once the event loops are running.
	dispatchers map[uint64]*Group
}

// OnTick runs once per tick, on the first event loop. full is true if the WAL cannot allocate its next segment. syncing is
// the elapsed time of the fsync in progress, or 0.
func (n *Node) OnTick(full bool, syncing time.Duration) {
	n.watchDisk(full, syncing)
	n.tickHeartbeats()
	n.watchPeerMemory()
	n.tickTables()
	n.tickFormats()
	if n.ShardManager != nil {
		n.ShardManager.Tick()
	}
	n.expireForwards()
}

// HandleLivenessFrame handles a quiesce frame, a wake frame or a node heartbeat; see quiesce.go.
func (n *Node) HandleLivenessFrame(from uint64, kind transport.Kind, payload []byte, group func(uint64) *Group) error {
	if kind == KindHeartbeat {
		return n.handleHeartbeat(from, payload)
	}
	return handleQuiesceFrame(from, kind, payload, group)
}

// Contents describes what a data directory has besides its log.
type Contents struct {
	Snapshots, States []uint64 // the groups that have some; a state may be empty
	HasRetiredLog     bool
	// Err is set if an I/O error may have hidden a state or a retired log.
	Err error
}
