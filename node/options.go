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
	"github.com/connectraft/connect/internal/raft/lifeid"
	"github.com/connectraft/connect/statemachine"
)

// Member is one node of a cluster. Client and Admin are for whoever asks where a member is; this
// package does not use them. Incarnation names the directory that the member is known with: 0 until
// it is registered, and ignored in what a caller passes in.
type Member struct {
	ID          uint64 `json:"id"`      // not 0
	Address     string `json:"address"` // host:port of the peer listener
	Client      string `json:"client,omitempty"`
	Admin       string `json:"admin,omitempty"`
	Incarnation uint64 `json:"incarnation,omitempty"`
}

// Options say how a node runs. A zero value of any field but the first four means its default.
type Options struct {
	ClusterID string // 1 to 63 bytes; nodes of other clusters are refused
	ID        uint64 // this node; must be among Members
	Dir       string // data directory, of this node alone; created when missing
	// Members has this node, and the voters that a fresh data directory starts with. Later the
	// group's own membership counts, which Group.Change changes.
	Members []Member
	// Others are nodes that no cluster begins with, and that may know of one that lives, such as those of a
	// cluster file that have joined since. They are dialled like Members, and a fresh data directory asks
	// them too before it begins a new cluster: see the comment of foreigncluster.go. This node is ignored here.
	Others []Member
	// Join says that this node is none of the first voters: a fresh data directory waits until
	// Group.Change adds it. Members are then this node and, if wanted, others that it can ask.
	// A directory with something in it goes on where it was, whatever Join says.
	Join bool

	// Machines makes the state machine of a group that CreateGroup has created, in its initial
	// state; it is called for each such group in each life of the node, again when the group could
	// not be started, and for several groups at a time. nil = groups are started by StartGroup only.
	Machines func(group uint64) (statemachine.Machine, error)

	// Commands names the commands that the service of this program knows, each with its form: a text that changes with what
	// others have to know of it, or nothing. The other nodes are told; see [Node.KnownElsewhere].
	Commands map[string]string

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

	// A node whose log has had a sync under way for so long hands its leaderships over to members with
	// faster disks, and stands for no election until the sync returns; default one election timeout.
	SyncTimeout time.Duration

	// ReplaceAfter is for how long the leaders must not have heard this member's former log before a node that has lost it
	// takes its place by itself; default one minute, negative = only [Group.Change] puts it there.
	ReplaceAfter time.Duration

	// A step of a stage that takes longer is told to the subscribers of events; default one tick,
	// because that is what the timers of raft are counted in.
	SlowStage time.Duration

	SegmentBytes int64 // size of a file of the log; default 64 MiB
	CacheBytes   int64 // recent log entries kept in memory, over all groups; default 32 MiB

	// A snapshot is cut when so many log entries, or bytes of them, were applied since the last.
	SnapshotEntries uint64 // default 10,000
	SnapshotBytes   int64  // default 64 MiB
	// All snapshots together that this node sends take at most so many bytes a second; default 64 MiB, negative = no
	// limit. Nothing else that it sends is held up by them.
	SnapshotRate int64

	CommandBytes int // largest command; default 1 MiB
	EntryBytes   int // commands are packed into log entries up to this size; default 1 MiB

	// What was admitted here and is not finished. A leader takes as much again that other nodes forward.
	InflightCommands int   // per group; default 65,536
	InflightBytes    int64 // the same in bytes; default 64 MiB

	NodeInflightCommands int   // the same for all groups together; default 4 times that of a group
	NodeInflightBytes    int64 // default 4 times that of a group

	// Observer is told how long writes take; nil = they are not timed.
	Observer Observer

	// Logger takes what the node logs; nil = no log. A handler that blocks does not hold up the node: it is
	// called by a goroutine of its own, in the order of the lines, until Close returns. What a bounded queue
	// has no room for meanwhile is dropped, and a line tells how much.
	Logger *slog.Logger

	readClocks func() clocks.Reading // of this machine; tests have others
}

// commandBytesMax keeps an entry well within a frame of the transport.
const commandBytesMax = 32 << 20

// withDefaults returns the options with every default filled in. Their lists are copies: the caller may change its own.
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
		if m.ID == 0 || m.ID > lifeid.MemberMax || seen[m.ID] {
			bad("Members", m.ID, "distinct ids from 1 to 2^62-1")
		}
		seen[m.ID] = true
	}
	for _, m := range o.Others {
		if m.ID == 0 || m.ID > lifeid.MemberMax || seen[m.ID] && m.ID != o.ID {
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

// closeListener closes the listener of the options, for a node that does not open.
func (o Options) closeListener() error {
	if o.PeerListener == nil {
		return nil
	}
	return o.PeerListener.Close()
}

// member returns one of Members.
func (o Options) member(id uint64) (Member, bool) { return find(o.Members, id) }

// named returns a node that the options name, whatever its part.
func (o Options) named(id uint64) Member {
	id = lifeid.Member(id)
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
