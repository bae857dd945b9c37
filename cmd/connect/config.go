package main

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"

	"github.com/spf13/cobra"

	"github.com/connectraft/connect/cmd/connect/internal/cli"
	"github.com/connectraft/connect/cmd/connect/internal/clusterfile"
	"github.com/connectraft/connect/internal/vfs"
)

func newInit() *cobra.Command {
	var cluster, file string
	var http bool
	command := &cobra.Command{Use: "init HOST...", Short: "Write the cluster file for some hosts",
		Long: `Write the cluster file for a cluster with a node on each of the hosts, which are names or IP addresses.
Where a host is there several times, each of its nodes has ports of its own. Copy the file to all of them.
Each call makes up a new cluster id. For another cluster, such as staging, run the command again and do not copy the file.

Exit codes: 0 written; 1 the file exists or cannot be written; 2 wrong command line.`,
		Args: cobra.MinimumNArgs(1),
		RunE: func(c *cobra.Command, hosts []string) error {
			if !c.Flags().Changed("cluster") {
				cluster = uniqueID("main")
			}
			text, err := clusterfile.Generate(cluster, hosts, http)
			if err != nil {
				return err
			}
			if file == "-" {
				_, err := c.OutOrStdout().Write([]byte(text))
				return err
			}
			if err := writeNew(file, text, 0o644); err != nil {
				return cli.Failf("%w", err)
			}
			_, err = fmt.Fprintf(c.OutOrStdout(), "%s names %d nodes; start each with -config %s -id N -data data/N\n",
				file, len(hosts), file)
			return err
		}}
	command.Flags().StringVar(&cluster, "cluster", "",
		"the `id` of the cluster, which no other one should have; nodes of others are refused (default main- and random digits)")
	command.Flags().StringVarP(&file, "output", "o", "cluster.toml", "the `file` to write, - for standard output")
	command.Flags().BoolVar(&http, "http", false, "serve typed commands over HTTP too")
	return command
}

// uniqueID returns a cluster id that begins with a name and that no other cluster has.
func uniqueID(name string) string {
	const nameMax = 63 - len("-12345678")
	return fmt.Sprintf("%.*s-%08x", nameMax, name, rand.Uint32())
}

// writeNew durably writes a file that does not exist yet.
func writeNew(path, text string, mode os.FileMode) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
	if errors.Is(err, os.ErrExist) {
		return fmt.Errorf("%s exists already: it stays as it is", path)
	}
	if err != nil {
		return err
	}
	_, err = f.WriteString(text)
	return errors.Join(err, f.Sync(), f.Close(), vfs.OS{}.SyncName(path))
}
