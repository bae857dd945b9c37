// Package config reads the TOML file that describes a cluster.
//
// One file serves all nodes of a cluster. It lists every member, both the initial ones and those that join later. Each
// node learns its own id from the file, the environment or a flag.
//
// The smallest file describes a cluster of one node:
//
//	[cluster]
//	id = "example"
//
//	[[member]]
//	id = 1
//	peer = "127.0.0.1:7101"
//	client = "127.0.0.1:7001"
//	admin = "127.0.0.1:7201"
//
// server.Main loads the file itself. A program that embeds a server calls [Load], with the node's ID and data directory
// in [Overrides], or fills in the result of [Default] and checks it with [Config.Validate].
//
// Parsing is strict. An unknown key, a value out of range or a malformed address is a [Problem] that names the file,
// line, key, value and what is allowed. All problems of a file are reported at once. The package writes and starts
// nothing, and reads only the file and the certificates that it names.
//
// docs/configuration.md shows every key with its default and its range.
package config

import (
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/connectraft/connect/internal/system/input"
)

// Config is a valid configuration. Load makes one from a file, and Parse from bytes; Validate checks one that a program
// has built itself. Nothing modifies a Config afterwards.
type Config struct {
	Cluster  Cluster
	Node     Node
	Members  []Member // in the order of the file; at least one
	Raft     Raft
	Log      Log
	Snapshot Snapshot
	Limits   Limits
	Listen   Listen
	Redis    Redis
	Output   Output
	Access   Access
	TLS      TLS
}

// Cluster identifies the cluster.
type Cluster struct {
	ID string // 1 to 63 of a-z, 0-9 and -; nodes of another cluster are rejected
}

// Node says which member this process is, and where it keeps its data.
type Node struct {
	ID   uint64 // the id of one of the members
	Data string // directory of this node alone; relative to the working directory
}

// Member is one node of the cluster with its three listeners, each host:port.
type Member struct {
	ID     uint64 // from 1 to 2^62-1
	Peer   string // for the other members
	Client string // for clients
	Admin  string // for operators: health, status, metrics and changes over HTTP
	HTTP   string // for clients that send typed commands as JSON; "" = there is no such listener
	Join   bool   // not an initial member: the node waits until it is added

	// The addresses that this member binds, each host:port or :port; "" = the matching address above. Set them when the
	// address above is not local to the machine, as with NAT or a port mapping.
	ListenPeer   string
	ListenClient string
	ListenAdmin  string

	Leads Leads // its preference for leading groups
}

// Leads is a member's leadership priority; "" means LeadsNormal. LeadsPreferred is the highest, and LeadsSpared the
// lowest.
type Leads string

// A member leads a group only while no voter with a higher preference is reachable.
const (
	LeadsPreferred Leads = "preferred"
	LeadsNormal    Leads = "normal"
	LeadsSpared    Leads = "spared"
)

// Raft has the timing of elections and replacements.
type Raft struct {
	Tick           time.Duration // unit of the two below
	ElectionTicks  int           // without a leader for one to two times this, a node campaigns
	HeartbeatTicks int           // a leader sends heartbeats at least this often
	Balance        bool          // members spread the leaderships of the groups among them

	// ReplaceAfter applies to a node that has lost its log. It is how long the leaders must have heard nothing from the
	// member's former disk before the node replaces that disk automatically; 0 = a minute, negative = "never".
	ReplaceAfter time.Duration
}

// Log bounds the write-ahead log.
type Log struct {
	Segment int64 // bytes of a file of the log
	Cache   int64 // bytes of recent entries kept in memory
}

// Snapshot says when a snapshot is written and the log before it is dropped: after Entries log entries or Bytes bytes
// of them, whichever comes first.
type Snapshot struct {
	Entries uint64
	Bytes   int64
	Rate    int64 // bytes per second of all snapshots that a node sends; 0 = no limit
}

// Limits bounds what clients may ask of a node.
type Limits struct {
	Command          int64         // bytes of the largest command
	Entry            int64         // bytes of commands packed into one log entry
	InflightCommands int           // commands admitted and not finished
	InflightBytes    int64         // the same in bytes
	Connections      int           // client connections
	RequestTimeout   time.Duration // after which a client is told that the outcome is unknown
	Subscribers      int           // watched reads, counted once for each client; 0 = the default
	SubscribedBytes  int64         // the memory of those reads and their responses; 0 = the default
	Memory           int64         // of the process; 0 = GOMEMLIMIT, else the limit of the cgroup
}

// Listen says from where the listeners can be reached.
type Listen struct {
	Public bool // without it a member listens at loopback addresses only
}

// Redis configures how the nodes present themselves to Redis clients.
type Redis struct {
	Cluster bool // advertise Redis Cluster mode to client libraries that detect it automatically
}

// Output configures a node's logging.
type Output struct {
	Format    string        // text or json; "" = text
	Level     string        // debug, info, warn or error; "" = info
	SlowWrite time.Duration // writes that take this long are logged; 0 = never
}

// Access configures authentication and authorization. The zero value disables both.
type Access struct {
	Users string // the file of users; a relative path is resolved from the working directory
}

// fileBytesMax bounds what is read of a configuration file.
const fileBytesMax = 1 << 20

// Validate checks a configuration that a program has built itself, as Load checks a file. Line numbers in the problems
// refer to the output of String.
func (c *Config) Validate() error {
	_, err := Parse("configuration", []byte(c.String()), Overrides{})
	return err
}

// Default returns the configuration of a file that sets nothing. It is not valid: it has no cluster
// id and no members.
func Default() *Config {
	return &Config{
		Raft:     Raft{Tick: 100 * time.Millisecond, ElectionTicks: 10, HeartbeatTicks: 1, Balance: true, ReplaceAfter: time.Minute},
		Log:      Log{Segment: 64 << 20, Cache: 32 << 20},
		Snapshot: Snapshot{Entries: 10_000, Bytes: 64 << 20, Rate: 64 << 20},
		Limits: Limits{
			Command: 1 << 20, Entry: 1 << 20,
			InflightCommands: 1 << 16, InflightBytes: 64 << 20,
			Connections: 10_000, RequestTimeout: 10 * time.Second,
			Subscribers: 100_000, SubscribedBytes: 256 << 20,
		},
		Output: Output{Format: "text", Level: "info", SlowWrite: time.Second},
		TLS:    defaultTLS(),
	}
}

// Load reads the file at path. The error is an [*Error] that lists every problem; the program should then exit without
// starting anything.
func Load(path string, over Overrides) (*Config, error) {
	data, err := read(path)
	if err != nil {
		return nil, &Error{Problems: []Problem{{File: path, Reason: input.WhyUnreadable(path, err),
			Want: "a readable file of at most 1 MiB", Err: err}}}
	}
	if over.NoNode {
		return Parse(path, data, over)
	}
	return parse(path, data, over, (*loader).checkPaths, (*loader).checkCertificates)
}

// read reads at most fileBytesMax bytes. It does not trust the file's size, because a device has none.
func read(path string) ([]byte, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = file.Close() }()
	data, err := io.ReadAll(io.LimitReader(file, fileBytesMax+1))
	if err == nil && len(data) > fileBytesMax {
		err = errors.New("file is too large")
	}
	return data, err
}

// Member returns the member with an id.
func (c *Config) Member(id uint64) (Member, bool) {
	for _, m := range c.Members {
		if m.ID == id {
			return m, true
		}
	}
	return Member{}, false
}

// Self returns this node's own member.
func (c *Config) Self() Member {
	m, ok := c.Member(c.Node.ID)
	if !ok {
		panic(fmt.Sprintf("config: node %d is not a member; use Load or Validate to check the configuration", c.Node.ID))
	}
	return m
}
