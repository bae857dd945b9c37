package server

import (
	"cmp"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/system/input"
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
