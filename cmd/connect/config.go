package main

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/system/input"
	"github.com/connectraft/connect/internal/vfs"
)

// ports of the first member on a machine. Each further one on the same machine has the next ones.
const (
	portClient = 7001
	portPeer   = 7101
	portAdmin  = 7201
	portHTTP   = 7301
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
			text, err := clusterFile(cluster, hosts, http)
			if err != nil {
				return err
			}
			if file == "-" {
				_, err := c.OutOrStdout().Write([]byte(text))
				return err
			}
			if err := writeNew(file, text, 0o644); err != nil {
				return bad("%w", err)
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

// clusterFile returns a cluster file with a member on each host.
func clusterFile(cluster string, hosts []string, http bool) (string, error) {
	var b strings.Builder
	fmt.Fprintf(&b, "# docs/configuration.md of Connect lists every key.\n[cluster]\n"+
		"# If you copy this file for another cluster, change the id: it keeps their nodes apart.\nid = %q\n\n", cluster)
	b.WriteString("# Each node is started with its own -id, and on one machine with its own -data.\n[node]\nid = 1\ndata = \"data\"\n")
	isPublic, before := false, map[string]int{}
	for i, host := range hosts {
		host, err := parseHost(host)
		if err != nil {
			return "", err
		}
		shift := before[host]
		before[host]++
		ip, err := netip.ParseAddr(host)
		isPublic = isPublic || host != "localhost" && (err != nil || !ip.IsLoopback())
		fmt.Fprintf(&b, "\n[[member]]\nid = %d\n", i+1)
		for _, l := range []struct {
			key  string
			port int
		}{{"client", portClient}, {"peer", portPeer}, {"admin", portAdmin}, {"http", portHTTP}} {
			if l.key != "http" || http {
				fmt.Fprintf(&b, "%s = %q\n", l.key, net.JoinHostPort(host, strconv.Itoa(l.port+shift)))
			}
		}
	}
	if isPublic {
		b.WriteString("\n# The nodes listen beyond loopback. Turn on TLS, with connect cert >> cluster.toml, or keep the ports in a\n" +
			"# network that you trust.\n[listen]\npublic = true\n")
	}
	_, err := config.Parse("the cluster file", []byte(b.String()), config.Overrides{})
	return b.String(), err
}

// parseHost returns the host that an argument names. An IPv6 address may have brackets, as in the cluster file.
func parseHost(arg string) (string, error) {
	for _, address := range []string{arg + ":0", net.JoinHostPort(arg, "0")} {
		if host, _, ok := input.SplitAddress(address); ok && host != "" {
			return host, nil
		}
	}
	if flaw := input.AddressFlaw(arg); flaw != "" {
		return "", fmt.Errorf("host %q: want a name or an IP address, and it %s", arg, flaw)
	}
	return "", fmt.Errorf("host %q: want a name or an IP address", arg)
}
