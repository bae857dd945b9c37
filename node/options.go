package node

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"slices"
	"time"

	"github.com/connectraft/connect/internal/raft/clocks"
	"github.com/connectraft/connect/internal/raft/question"
	"github.com/connectraft/connect/internal/raft/replicaid"
	"github.com/connectraft/connect/internal/system/inflight"
	"github.com/connectraft/connect/internal/system/memory"
	"github.com/connectraft/connect/internal/vfs"
	"github.com/connectraft/connect/snap"
	"github.com/connectraft/connect/statemachine"
	"github.com/connectraft/connect/wal"
)

// Member is one node of a cluster. Client and Admin are addresses that this package only stores and
// reports. Incarnation identifies the data directory that the member is registered with: it is 0 until
// then, and ignored in what a caller passes in.
type Member struct {
	ID          uint64 `json:"id"`      // not 0
	Address     string `json:"address"` // host:port of the peer listener
	Client      string `json:"client,omitempty"`
	Admin       string `json:"admin,omitempty"`
	Incarnation uint64 `json:"incarnation,omitempty"`
}

// Options configure a node. The first four fields are required; for the others the zero value means the
// default.
type Options struct {
	ClusterID string // 1 to 63 bytes; nodes of other clusters are rejected
	ID        uint64 // this node; must be among Members
	Dir       string // data directory, of this node alone; created when missing
	// Members lists this node and the voters that a fresh data directory starts with. After that the
	// group's own membership applies; see Group.ChangeMembership.
	Members []Member
	// Others are nodes that are not initial voters but may know of an existing cluster, such as the
	// nodes in a cluster file that joined later. They are dialled like Members, and a node with a fresh
	// data directory asks them too before it bootstraps a new cluster. An
	// entry for this node is ignored.
	Others []Member
	// Join says that this node is not an initial voter: with a fresh data directory it waits until
	// Group.ChangeMembership adds it. Members then lists this node and, optionally, others that it can ask. Join
	// has no effect on a directory that has data.
	Join bool

	// Machines returns the state machine, in its initial state, for a group that CreateGroup has
	// created. It is called for each such group in each run of the node, again after the group failed to
	// start, and concurrently for several groups. nil = groups are started by StartGroup only.
	Machines func(group uint64) (statemachine.Machine, error)

	// Commands maps the name of each command that this program's service knows to its form: a signature,
	// possibly empty, that changes whenever the command changes in a way that other members must know.
	// The map is sent to the other nodes; see [Node.CommandMismatches].
	Commands map[string]string

	// Experimental: Questions is for package server. Its type is internal: leave it nil.
	Questions *question.Exchange
	// Memory, Frees and Responses are likewise for package server. While Memory is full, only the commands
	// for which Frees returns true are accepted. Responses bounds the bytes of responses in flight.
	Memory    *memory.Monitor
	Frees     func(command []byte) bool
	Responses *inflight.Responses
	// Allocates, also for package server, returns how much of Memory to reserve for a command.
	Allocates func(command []byte) int64

	// CheckStorage, if set, is called by Open before the node speaks to a peer or starts a group. It may
	// read the log and the snapshots, and must not change them. An error makes Open fail.
	CheckStorage func(*wal.Log, *snap.Store) error

	// PeerListener accepts the other nodes; nil = listen on this member's address. The node
	// closes it.
	PeerListener net.Listener
	// PeerDial opens connections to the other nodes; nil = TCP. With PeerListener it puts a node on another network,
	// such as one in memory for a test on the virtual clock of testing/synctest.
	PeerDial func(ctx context.Context, address string) (net.Conn, error)

	// PeerTLS and PeerTLSOptional are as TLS and TLSOptional in [transport.Options]; nil = nodes speak plain TCP.
	PeerTLS         func() *tls.Config
	PeerTLSOptional bool

	Tick           time.Duration // raft's unit of time; default 100 ms
	ElectionTicks  int           // a follower campaigns after 1 to 2 times this; default 10
	HeartbeatTicks int           // default 1

	// SyncTimeout is how long an fsync of the log may take. After that the node transfers its leaderships
	// to members with faster disks, and does not campaign until the fsync returns; default one election
	// timeout.
	SyncTimeout time.Duration

	// ReplaceAfter applies to a node that has lost its log. It rejoins automatically once the leaders have
	// not heard from the old log for this long; default one minute, negative = it rejoins only through
	// [Group.ChangeMembership].
	ReplaceAfter time.Duration

	// SlowStage is how long one step of a stage may take before a SlowStage event is emitted; default
	// one tick, the unit of raft's timers.
	SlowStage time.Duration

	SegmentBytes int64 // size of a file of the log; default 64 MiB
	CacheBytes   int64 // recent log entries kept in memory, over all groups; default 32 MiB

	// A snapshot is taken when this many log entries, or bytes of entries, were applied since the last
	// snapshot.
	SnapshotEntries uint64 // default 10,000
	SnapshotBytes   int64  // default 64 MiB
	// SnapshotRate limits the bytes per second of all snapshots together that this node sends; default
	// 64 MiB, negative = no limit. Snapshots do not delay the node's other messages.
	SnapshotRate int64

	CommandBytes int // largest command; default 1 MiB
	EntryBytes   int // commands are packed into log entries up to this size; default 1 MiB

	// Limits on the commands that were admitted on this node and are not finished. A leader accepts the
	// same amount again in commands that other nodes forward.
	InflightCommands int   // per group; default 65,536
	InflightBytes    int64 // the same in bytes; default 64 MiB

	NodeInflightCommands int   // the same for all groups together; default 4 times that of a group
	NodeInflightBytes    int64 // default 4 times that of a group

	// Observer is told how long writes take; nil = they are not timed.
	Observer Observer

	// Logger receives the node's log; nil = no log. A handler that blocks does not hold up the node: a
	// separate goroutine calls it, in the order of the lines, until Close returns. Lines that overflow a
	// bounded queue meanwhile are dropped, and a later line reports how many.
	Logger *slog.Logger

	readClocks func() clocks.Reading              // reads this machine's clocks; tests replace it
	spaceOf    func(dir string) (vfs.Space, bool) // likewise for its disks
	logFS      vfs.FS                             // holds the log; tests replace it
	logClock   func() time.Time                   // times the syncs of the log; nil, except in tests
}

// commandBytesMax keeps an entry well within a frame of the transport.
const commandBytesMax = 32 << 20

// withDefaults returns the options with every default filled in. Slices and maps are copied, so the
// caller may change the originals.
func (o Options) withDefaults() Options {
	o.Members, o.Others, o.Commands = slices.Clone(o.Members), slices.Clone(o.Others), maps.Clone(o.Commands)
	o.Tick = cmp.Or(o.Tick, 100*time.Millisecond)
	o.ElectionTicks = cmp.Or(o.ElectionTicks, 10)
	o.HeartbeatTicks = cmp.Or(o.HeartbeatTicks, 1)
	o.SyncTimeout = cmp.Or(o.SyncTimeout, time.Duration(o.ElectionTicks)*o.Tick)
	o.ReplaceAfter = cmp.Or(o.ReplaceAfter, time.Minute)
	o.SlowStage = cmp.Or(o.SlowStage, o.Tick)
	o.SegmentBytes = cmp.Or(o.SegmentBytes, 64<<20)
	o.CacheBytes = cmp.Or(o.CacheBytes, 32<<20)
	o.SnapshotEntries = cmp.Or(o.SnapshotEntries, 10_000)
	o.SnapshotBytes = cmp.Or(o.SnapshotBytes, 64<<20)
	o.SnapshotRate = cmp.Or(o.SnapshotRate, 64<<20)
	o.CommandBytes = cmp.Or(o.CommandBytes, 1<<20)
	o.EntryBytes = cmp.Or(o.EntryBytes, 1<<20)
	o.InflightCommands = cmp.Or(o.InflightCommands, 1<<16)
	o.InflightBytes = cmp.Or(o.InflightBytes, 64<<20)
	o.NodeInflightCommands = cmp.Or(o.NodeInflightCommands, min(4*o.InflightCommands, inflightCommandsMax))
	o.NodeInflightBytes = cmp.Or(o.NodeInflightBytes, min(4*o.InflightBytes, inflightBytesMax))
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	o.Memory = cmp.Or(o.Memory, memory.NewMonitor(0, o.Logger))
	if o.logFS == nil {
		o.logFS = vfs.OS{}
	}
	if o.spaceOf == nil {
		o.spaceOf = vfs.SpaceOf
	}
	if o.readClocks == nil {
		o.readClocks = machineClocks()
	}
	return o
}

// validate returns every problem of the options, not just the first.
func (o Options) validate() error {
	var errs []error
	bad := func(field string, value any, want string) {
		errs = append(errs, fmt.Errorf("node: %s = %v: want %s", field, value, want))
	}
	if len(o.ClusterID) == 0 || len(o.ClusterID) > 63 {
		bad("ClusterID", o.ClusterID, "1 to 63 bytes")
	}
	if o.Dir == "" {
		bad("Dir", o.Dir, "a directory")
	}
	if _, ok := o.member(o.ID); !ok {
		bad("ID", o.ID, "the id of one of Members")
	}
	seen := map[uint64]bool{}
	for _, m := range o.Members {
		if m.ID == 0 || m.ID > replicaid.MemberMax || seen[m.ID] {
			bad("Members", m.ID, "distinct ids from 1 to 2^62-1")
		}
		seen[m.ID] = true
	}
	for _, m := range o.Others {
		if m.ID == 0 || m.ID > replicaid.MemberMax || seen[m.ID] && m.ID != o.ID {
			bad("Others", m.ID, "distinct ids from 1 to 2^62-1 that are none of Members")
		}
		seen[m.ID] = true
	}
	if o.ElectionTicks <= o.HeartbeatTicks || o.HeartbeatTicks < 1 {
		bad("ElectionTicks", o.ElectionTicks, "more than HeartbeatTicks, which is at least 1")
	}
	if o.CommandBytes < 1 || o.CommandBytes > commandBytesMax {
		bad("CommandBytes", o.CommandBytes, fmt.Sprintf("1 to %d", commandBytesMax))
	}
	if o.EntryBytes < 1 || o.EntryBytes > commandBytesMax {
		bad("EntryBytes", o.EntryBytes, fmt.Sprintf("1 to %d", commandBytesMax))
	}
	for _, bound := range []struct {
		field      string
		value, max int64
	}{
		{"InflightCommands", int64(o.InflightCommands), inflightCommandsMax},
		{"InflightBytes", o.InflightBytes, inflightBytesMax},
		{"NodeInflightCommands", int64(o.NodeInflightCommands), inflightCommandsMax},
		{"NodeInflightBytes", o.NodeInflightBytes, inflightBytesMax},
	} {
		if bound.value < 1 || bound.value > bound.max {
			bad(bound.field, bound.value, fmt.Sprintf("1 to %d", bound.max))
		}
	}
	if o.Tick < time.Millisecond {
		bad("Tick", o.Tick, "at least 1ms")
	}
	return errors.Join(errs...)
}

// closeListener closes PeerListener, if there is one, when the node fails to open.
func (o Options) closeListener() error {
	if o.PeerListener == nil {
		return nil
	}
	return o.PeerListener.Close()
}

// member returns one of Members.
func (o Options) member(id uint64) (Member, bool) { return find(o.Members, id) }

// named returns the node with that id from Members or Others.
func (o Options) named(id uint64) Member {
	id = replicaid.Member(id)
	if m, ok := find(o.Members, id); ok {
		return m
	}
	m, _ := find(o.Others, id)
	return m
}

func find(list []Member, id uint64) (Member, bool) {
	if i := slices.IndexFunc(list, func(m Member) bool { return m.ID == id }); i >= 0 {
		return list[i], true
	}
	return Member{}, false
}
