package drive

import (
	"log/slog"
	"sync/atomic"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/raft/apply"
	"github.com/connectraft/connect/internal/raft/clocks"
	"github.com/connectraft/connect/transport"
	"github.com/connectraft/connect/wal"
)

// Options are those of package node that count here.
type Options struct {
	Tick            time.Duration
	ElectionTicks   int
	HeartbeatTicks  int
	Lease           time.Duration // how long a leader may answer reads after the beginning of a round
	SyncTimeout     time.Duration // a sync that takes longer hangs
	ReplaceAfter    time.Duration // see Door; negative = never
	CommandBytes    int
	EntryBytes      int
	InflightBytes   int64
	BusyGroups      int // so many groups of an event loop that write at once are many: see replica.Busy
	SnapshotEntries uint64
	SnapshotBytes   int64
	AdminAddress    string // of this node, as other machines reach it; "" = not known
	NamesOthers     bool   // the options name other nodes than this one
	// Joining is nodes that no cluster begins with, and that may know of one: see founding.go. JoinTimeouts is for how many
	// election timeouts a new cluster waits for those that cannot be reached.
	Joining      []uint64
	JoinTimeouts int
}

// ElectionTimeout is the shortest time after which a follower takes its leader for dead.
func (o *Options) ElectionTimeout() time.Duration { return time.Duration(o.ElectionTicks) * o.Tick }

// Network carries frames to the other nodes. No call waits. An error says that the frame was surely not sent.
type Network interface {
	SendRaft(to, group uint64, messages []*pb.Message)
	Send(to, group uint64, kind transport.Kind, payload []byte) error
	SendUrgent(to, group uint64, kind transport.Kind, payload []byte) error
	Peers() []uint64 // that may be connected
}

// Process is what a node runs in.
type Process interface {
	// Fail stops the node after its log has failed: nothing is acknowledged any more.
	Fail(err error)
	// Upkeep has the log writer do work on the log between two writes, Later does so after the next tick.
	Upkeep(work func())
	Later(work func())
	// OnLog and Append have the log writer do work, or append an update, and return when that is done. They are for a
	// group that begins.
	OnLog(work func() error) error
	Append(wal.Update) error
	// Read runs what reads the log for a peer beside the caller, or does nothing when too much is read already.
	Read(work func())
	// Random returns a random number.
	Random() uint64
	// Emit tells what has happened to the node as a whole.
	Emit(Event)
	// Refusal says why another node refuses this one for its data directory, "" when none does, and whether that node also
	// dials this one as its member.
	Refusal() (why string, dials bool)
	// Follow makes the groups that run those of the catalog.
	Follow(*apply.Catalog)
	// Members returns the other nodes that are members of a group here, connected or not.
	Members() []uint64
	// Yield lets other goroutines run that are about to ask for something.
	Yield()
	// Each calls visit for every group that runs.
	Each(visit func(*Group))
}

// Node is what the groups of one process share.
type Node struct {
	Options
	Log      *slog.Logger
	Clock    *clocks.Clock
	Network  Network
	Process  Process
	Peers    *Peers
	Disk     Disk
	Forwards Forwards
	Closing  atomic.Bool
	Failed   atomic.Bool
	// Namesake is why no group serves: the node is in another cluster than its options describe. nil = no such thing is known.
	Namesake atomic.Pointer[string]
	life     atomic.Pointer[life] // see BeginLife
}

// OnTick runs once for each tick of the clock, on the first event loop. full says that the log has no room for its next
// segment, syncing for how long the sync under way has taken, 0 = none is.
func (n *Node) OnTick(full bool, syncing time.Duration) {
	n.watchDisk(full, syncing)
	n.beatPeers()
	n.endForwards()
}

// Hear takes a frame about groups that quiesce or wake, or a beat.
func (n *Node) Hear(from uint64, kind transport.Kind, payload []byte, group func(uint64) *Group) error {
	if kind == KindBeat {
		return n.hearBeat(from, payload)
	}
	return hearNotes(from, kind, payload, group)
}
