package main

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/connectraft/connect/cmd/connect/internal/cli"
	"github.com/connectraft/connect/cmd/connect/internal/clusterfile"
	"github.com/connectraft/connect/internal/operate/overview"
	"github.com/connectraft/connect/internal/system/vfs"
)

// securitySteps follows a cluster file that listens beyond loopback. Its argument is the file.
const securitySteps = `The nodes listen beyond loopback, so they start only with TLS and users. To enable both:

  connect cert --config %[1]s >> %[1]s
  connect user add ops --role admin --token-file ops.token
  printf '\n[access]\nusers = "users.toml"\n' >> %[1]s

If only trusted programs can reach the nodes, you can set insecure = true under [listen] instead.
`

func newInit() *cobra.Command {
	var cluster, file, data string
	var http bool
	command := &cobra.Command{Use: "init HOST...", Short: "Generate a cluster file for the given hosts",
		Long: `Generate a cluster file with one node per HOST, which is a name or an IP address. If a host is repeated,
its nodes get different ports. Copy the file to every host.
Unless all hosts are loopback addresses, the nodes need TLS and users, and the command prints how to enable them.
Each run generates a new cluster ID. For another cluster, such as staging, run the command again instead of copying the file.

Exit codes: 0 success; 1 the file exists or cannot be written; 2 usage error.`,
		Args: cobra.MinimumNArgs(1),
		RunE: func(c *cobra.Command, hosts []string) error {
			if !c.Flags().Changed("cluster") {
				cluster = uniqueID("main")
			}
			if err := cli.CheckPath("--data", data); err != nil {
				return err
			}
			text, err := clusterfile.Generate(cluster, data, hosts, http)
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

			nodeFlags := "-id N -data data/N"
			if c.Flags().Changed("data") {
				nodeFlags = "-id N"
			}
			_, err = fmt.Fprintf(c.OutOrStdout(), "wrote %s with %d nodes; start each with -config %s %s\n",
				file, len(hosts), file, nodeFlags)
			if err == nil && strings.Contains(text, "\n[listen]\n") {
				_, err = fmt.Fprintf(c.OutOrStdout(), securitySteps, overview.ShellQuote(file))
			}
			return err
		}}
	command.Flags().StringVar(&cluster, "cluster", "",
		"unique cluster `id`; nodes with a different cluster ID are rejected (default \"main-\" and a random suffix)")
	command.Flags().StringVarP(&file, "output", "o", "cluster.toml", "output `file`, or - for standard output")
	command.Flags().StringVar(&data, "data", clusterfile.DefaultData,
		"data `directory` on every host; nodes that share a host must override it with -data")
	command.Flags().BoolVar(&http, "http", false, "also serve typed commands over HTTP")
	return command
}

// uniqueID returns a cluster ID consisting of name and a random suffix.
func uniqueID(name string) string {
	const nameMax = 63 - len("-12345678")
	return fmt.Sprintf("%.*s-%08x", nameMax, name, rand.Uint32())
}

// writeNew creates and fsyncs a file. It fails if the file exists.
func writeNew(path, text string, mode os.FileMode) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
	if errors.Is(err, os.ErrExist) {
		return fmt.Errorf("%s already exists; refusing to overwrite it", path)
	}
	if err != nil {
		return err
	}
	_, err = f.WriteString(text)
	return errors.Join(err, f.Sync(), f.Close(), vfs.OS{}.SyncName(path))
}
