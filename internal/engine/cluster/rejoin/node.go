package rejoin

import (
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/connectraft/connect/internal/engine/clocks"
	"github.com/connectraft/connect/internal/engine/cluster/placement"
	"github.com/connectraft/connect/internal/engine/identity/clusterid"
	"github.com/connectraft/connect/internal/engine/identity/generation"
	"github.com/connectraft/connect/internal/engine/raft/drive"
	"github.com/connectraft/connect/transport"
	"github.com/connectraft/connect/wal"
)

// Config is what this package needs besides a drive.Node.
type Config struct {
	// HoldUpgrade is sent in handshakes; see Binary.
	HoldUpgrade bool
	// Initial lists the configured initial members in ascending order.
	Initial []uint64
	// Joining lists the configured nodes that are not initial members. They may belong to an existing cluster.
	Joining []uint64
	// JoinTimeouts is the number of election timeouts that bootstrap waits for unreachable nodes in Joining.
	JoinTimeouts int
	ReplaceAfter time.Duration // see node.Options.ReplaceAfter
	Process      Process
	Directory    Directory
}

// Node is the state that Rejoin shares with handshakes and status requests. Only OpenLog, Rejoin.Step and its WriteDisk requests
// change it. After OpenLog, any goroutine may read it.
type Node struct {
	Config
	*drive.Options
	driveNode
	logger *slog.Logger
	ticks  func() int64
	now    func() clocks.Moment

	condition atomic.Pointer[Condition]
	// progress has a slot for each group, once one has had a rejoinStatus. The map is replaced as a whole.
	progress atomic.Pointer[map[uint64]*atomic.Pointer[rejoinStatus]]
	// hasPredecessor is set if a peer has reported another replica with this node's member ID.
	hasPredecessor atomic.Bool
	// isUnidentified is true if the directory has data, but no readable log that identifies its cluster.
	isUnidentified atomic.Bool
}

// NewNode returns the Node for d, and sets d.ExplainRejoin.
func NewNode(d *drive.Node, c Config) *Node {
	n := &Node{Config: c, Options: &d.Options, driveNode: d, logger: d.Logger, ticks: d.Peers.Ticks, now: d.Clock.Now}
	n.condition.Store(&Condition{})
	n.progress.Store(&map[uint64]*atomic.Pointer[rejoinStatus]{})
	d.ExplainRejoin = n.explainRejoin
	return n
}

// driveNode is the part of drive.Node that this package uses. Only the first four methods change it.
type driveNode interface {
	SetLog(*wal.Log, clusterid.ID, clusterid.Record)
	SetAdvertisedIdentity(*drive.Identity)
	SetConflict(*drive.Conflict)
	Retire(group uint64, cause error) error

	ID() uint64
	WAL() *wal.Log
	AdvertisedIdentity() *drive.Identity
	HasUUID() bool
	Retirement() *drive.Retirement
	IsFencing() bool
	HasTombstone(group uint64) bool
	ShardMap() *placement.Map
}

// Process is what this package needs from the program that runs the node. drive.Process describes the methods that both have.
type Process interface {
	Each(visit func(*drive.Group))
	Members() []uint64
	Random() uint64
	Emit(drive.Notification)
	Fail(err error)
	RunOnLogWriter(work func() error) error
	// SetIdentity changes the identity that the node sends in handshakes, and reconnects so that all peers receive it.
	SetIdentity(transport.Identity)
}

// Directory is the data directory of a node. Each change is durable when its method returns.
type Directory interface {
	// OpenLog opens or creates the log. The caller has set Identity, Metadata, Existing and Repair.
	OpenLog(o wal.Options) (*wal.Log, error)
	// OpenPlaceholder locks the directory of a log that cannot be opened, and returns an empty log in memory.
	OpenPlaceholder(owner wal.Identity) (*wal.Log, error)
	// Contents describes what the directory has besides its log.
	Contents() drive.Contents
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
