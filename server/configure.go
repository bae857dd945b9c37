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

// loadConfig reads the cluster file with what the flags say instead of it; "" says nothing.
func loadConfig(file string, over config.Overrides) (*config.Config, error) {
	over.Environ = os.Getenv
	return config.Load(cmp.Or(file, os.Getenv("CONNECT_CONFIG"), defaultFile), over)
}

// nodeOptions says in the node's terms what the configuration says.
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
		SnapshotRate:     cmp.Or(c.Snapshot.Rate, -1), // which is no limit there
		CommandBytes:     backend.CommandBytes(c),
		EntryBytes:       int(c.Limits.Entry),
		InflightCommands: c.Limits.InflightCommands,
		InflightBytes:    c.Limits.InflightBytes,
		Logger:           logger,
	}
	for _, m := range c.Members {
		member := backend.NodeMember(m)
		if m.Join && m.ID != c.Node.ID {
			// The cluster did not begin with it, and the group knows whether it is a member since.
			o.Others = append(o.Others, member)
			continue
		}
		o.Members = append(o.Members, member)
	}
	o.Join = c.Self().Join
	return o
}
