package drive

import (
	"log/slog"
	"sync/atomic"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/raft/apply"
	"github.com/connectraft/connect/internal/raft/clocks"
	"github.com/connectraft/connect/internal/raft/generation"
	"github.com/connectraft/connect/internal/raft/slow"
	"github.com/connectraft/connect/internal/system/inflight"
	"github.com/connectraft/connect/transport"
	"github.com/connectraft/connect/wal"
)

// Options are the options of package node that this package needs.
type Options struct {
	Tick            time.Duration
	ElectionTicks   int
	HeartbeatTicks  int
	Lease           time.Duration // how long a leader may answer reads after the beginning of a round
	SyncTimeout     time.Duration // a sync that takes longer counts as hung
	ReplaceAfter    time.Duration // see rejoingroup.go; negative = never
	CommandBytes    int
	EntryBytes      int
	InflightBytes   int64
	BusyGroups      int // an event loop is busy when this many of its groups write at once; see Replica.Busy
	SnapshotEntries uint64
	SnapshotBytes   int64

	ClusterName        string
	Member             uint64 // the member number of this node
	HasConfiguredPeers bool   // the options name other nodes than this one
	// Initial has the configured initial members, in order. If Join is set, this node is none of them although Initial names it.
	Initial []uint64
	Join    bool
	// Joining has the other configured nodes, which may know of an existing cluster. JoinTimeouts is for how many election timeouts
	// a bootstrap waits for those of them that are unreachable.
	Joining      []uint64
	JoinTimeouts int
}

// ElectionTimeout is the shortest time after which a follower considers its leader dead.
func (o *Options) ElectionTimeout() time.Duration { return time.Duration(o.ElectionTicks) * o.Tick }

// Network carries frames to the other nodes. No call blocks. An error means that the frame was certainly not sent.
type Network interface {
	SendRaft(to, group uint64, messages []*pb.Message)
	Send(to, group uint64, kind transport.Kind, payload []byte) error
	SendUrgent(to, group uint64, kind transport.Kind, payload []byte) error
	Peers() []uint64 // the nodes that may be connected
}

// Process is what this package needs from the program that runs the node: package node, or the simulation.
type Process interface {
	// Fail stops the node after its log has failed: nothing is acknowledged any more.
	Fail(err error)
	// Maintain queues work for the log writer, which runs it between two writes. Later queues it after the next tick.
	Maintain(work func())
	MaintainNextTick(work func())
	// RunOnLogWriter runs work on the log writer, and Append appends an update. Both block until that is done. They are for a
	// group that is starting.
	RunOnLogWriter(work func() error) error
	Append(wal.Update) error
	// Read runs work, which reads the log for a peer, in the background. It drops work if too many such reads are
	// running; the peer asks again.
	Read(work func())
	// Random returns a random number.
	Random() uint64
	// Emit reports an event of the node as a whole.
	Emit(Notification)
	// Rejection returns why a peer refuses this node's incarnation, or "" if none does.
	Rejection() string
	// SetIdentity changes what the node says in handshakes, and reconnects all peers. They learn a new replica ID from that.
	SetIdentity(transport.Identity)
	// CatalogChanged starts and stops groups so that the running ones match the catalog.
	CatalogChanged(*apply.Catalog)
	// Members returns the other nodes that are members of a group here, connected or not.
	Members() []uint64
	// Yield lets other goroutines run, so that callers can submit their next commands.
	Yield()
	// Each calls visit for every group that runs.
	Each(visit func(*Group))
}

// Node is what the groups of one process share.
type Node struct {
	Options
	Log       *slog.Logger
	Clock     *clocks.Clock
	Network   Network
	Process   Process
	Directory Directory
	Peers     *Peers
	Disk      Disk
	Memory    Memory
	Forwards  Forwards
	Closing   atomic.Bool
	Failed    atomic.Bool
	// Responses bounds the responses that their receivers have not taken yet; nil = no bound.
	Responses *inflight.Responses
	// Report is sent with each beat; nil = none yet.
	Report atomic.Pointer[slow.Report]
	// ExtraSessions holds a Support: whether the other members can apply apply.OpenExtraSession.
	ExtraSessions atomic.Int32

	replica   atomic.Pointer[localReplica] // see SetLog
	identity  atomic.Pointer[Identity]
	condition atomic.Pointer[Condition]
	// hasPredecessor says that a peer has reported another replica of this member.
	hasPredecessor atomic.Bool
}

// OnTick runs once per tick, on the first event loop. full is true if the log has no room for its next segment.
// syncing is how long the current sync has taken so far, 0 if there is none.
func (n *Node) OnTick(full bool, syncing time.Duration) {
	n.watchDisk(full, syncing)
	n.tickHeartbeats()
	n.watchPeerMemory()
	n.expireForwards()
}

// HandleLivenessFrame handles a quiesce frame, a wake frame or a beat; see quiesce.go.
func (n *Node) HandleLivenessFrame(from uint64, kind transport.Kind, payload []byte, group func(uint64) *Group) error {
	if kind == KindHeartbeat {
		return n.handleHeartbeat(from, payload)
	}
	return handleQuiesceFrame(from, kind, payload, group)
}

// Directory is the data directory of a node. Each change is durable when its method returns.
type Directory interface {
	// OpenLog opens or creates the log. The caller has set Identity, Metadata, Existing and Repair.
	OpenLog(o wal.Options) (*wal.Log, error)
	// OpenPlaceholder locks the directory of a log that cannot be opened, and returns an empty log in memory.
	OpenPlaceholder(owner wal.Identity) (*wal.Log, error)
	// Contents describes what the directory has besides its log.
	Contents() Contents
	// RetireLog renames the closed log, and DeleteLog deletes it.
	RetireLog() error
	DeleteLog() error
	// RetireSnapshots renames the snapshots and the states on disk.
	RetireSnapshots() error
	Generation() (generation.ID, error)
	SetGeneration(generation.ID) error
	// Origin returns what release 0.3 has stored for the log with this incarnation, or "".
	Origin(incarnation uint64) string
}

// Contents describes what a data directory has besides its log.
type Contents struct {
	Snapshots, States []uint64 // the groups that have some; a state may be empty
	HasRetiredLog     bool
}
