package server

import (
	"cmp"
	"log/slog"
	"os"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server/internal/backend"
)

// defaultFile is the cluster file when neither flag nor environment names one.
const defaultFile = "cluster.toml"

// loadConfig reads the cluster file, and applies the flags and the environment.
func loadConfig(file string, over config.Overrides) (*config.Config, error) {
	over.Environ = os.Getenv
	return config.Load(cmp.Or(file, os.Getenv("CONNECT_CONFIG"), defaultFile), over)
}

// nodeOptions converts the configuration to the options of the node.
func nodeOptions(c *config.Config, service *Service, logger *slog.Logger) node.Options {
	o := node.Options{
		Machines:         service.machines,
		Commands:         service.commands.Forms(),
		ClusterID:        c.Cluster.ID,
		ID:               c.Node.ID,
		Dir:              c.Node.Data,
		Tick:             c.Raft.Tick,
		ElectionTicks:    c.Raft.ElectionTicks,
		HeartbeatTicks:   c.Raft.HeartbeatTicks,
		ReplaceAfter:     c.Raft.ReplaceAfter,
		SegmentBytes:     c.Log.Segment,
		CacheBytes:       c.Log.Cache,
		SnapshotEntries:  c.Snapshot.Entries,
		SnapshotBytes:    c.Snapshot.Bytes,
		SnapshotRate:     cmp.Or(c.Snapshot.Rate, -1), // -1 = no limit
		CommandBytes:     backend.CommandBytes(c),
		EntryBytes:       int(c.Limits.Entry),
		InflightCommands: c.Limits.InflightCommands,
		InflightBytes:    c.Limits.InflightBytes,
		Logger:           logger,
	}
	for _, m := range c.Members {
		member := backend.NodeMember(m)
		if m.Join && m.ID != c.Node.ID {
			// It is no founding member, and only the group knows whether it has joined since.
			o.Others = append(o.Others, member)
			continue
		}
		o.Members = append(o.Members, member)
	}
	o.Join = c.Self().Join
	return o
}
