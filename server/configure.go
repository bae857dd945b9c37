package server

import (
	"cmp"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/system/input"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server/internal/backend"
)

// defaultFile is the cluster file when neither flag nor environment names one.
const defaultFile = "cluster.toml"

// loadConfig reads the cluster file, and applies the flags and the environment.
func loadConfig(file string, over config.Overrides) (*config.Config, error) {
	over.Environ = os.Getenv
	return config.Load(clusterFile(file), over)
}

// clusterFile returns the path of the cluster file. flag is the value of -config.
func clusterFile(flag string) string { return cmp.Or(flag, os.Getenv("CONNECT_CONFIG"), defaultFile) }

// warnOfOtherData warns if a relative data directory has no log, but would have one if it began at the cluster file. This is no
// error, because that log may belong to another node.
func warnOfOtherData(file, data string, logger *slog.Logger) {
	hasLog := func(dir string) bool {
		_, err := os.Stat(filepath.Join(dir, "wal"))
		return err == nil
	}
	if other := filepath.Join(filepath.Dir(file), data); !filepath.IsAbs(data) && !hasLog(data) && hasLog(other) {
		logger.Warn("data directory is empty; relative paths are resolved from the working directory: to use the data directory next "+
			"to the cluster file, stop the node and specify its absolute path", "data", data, "other", other)
	}
}

// dataDir returns the absolute path of the data directory, for the log. It warns of a name that was probably not meant, which
// config.Load accepts once the directory exists.
func dataDir(c *config.Config, logger *slog.Logger) string {
	dir, err := filepath.Abs(c.Node.Data)
	if err != nil {
		dir = c.Node.Data
	}
	if flaw := input.Flaw(c.Node.Data); flaw != "" {
		logger.Warn("the path of the data directory "+flaw+": if this is unintended, stop the node, move the "+
			"directory and correct the path", "data", dir)
	}
	return dir
}

// nodeOptions converts the configuration to the options of the node.
func nodeOptions(c *config.Config, service *Service, logger *slog.Logger) node.Options {
	o := node.Options{
		Commands:         service.forms(),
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
