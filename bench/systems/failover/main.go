// Failover measures how long Connect is unavailable after its leader fails. docs/benchmarks.md describes the method.
//
// The binary re-executes itself to run the nodes.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"slices"
	"time"

	"github.com/connectraft/connect/bench/servers"
	"github.com/connectraft/connect/bench/trial"
	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/server"
)

var (
	nodes  = flag.Int("nodes", 3, "number of nodes")
	shards = flag.Int("shards", 0, "number of shards; 0 for an unsharded cluster")
	// With default segments, the WAL preallocation of many nodes would delay the others on the same machine.
	hasSmallLog = flag.Bool("small-log", false, "use WAL segments of 4 MiB")
)

func main() {
	if len(os.Args) > 1 && os.Args[1] == "-config" {
		server.Main(service())
		return
	}
	trial.MainFunc(run)
}

// cluster implements [trial.Cluster].
type cluster struct {
	*servers.Group
	nodes []servers.Node // indexed like the processes in Group
	// hasRestarted is set while a recently started node may still withhold its vote.
	hasRestarted bool
}

func run(ctx context.Context, t *trial.Task, out io.Writer) (err error) {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	c := &cluster{Group: servers.New(t.Directory), hasRestarted: true}
	defer func() { err = errors.Join(err, c.Close()) }()
	var tables string
	if *hasSmallLog {
		tables = "[log]\nsegment = \"4MiB\"\n"
	}
	if *shards > 0 {
		tables += fmt.Sprintf("[shards]\ncount = %d\nreplicas = 3\n", *shards)
	}
	if c.nodes, err = c.StartNodes(ctx, self, *nodes, true, tables); err != nil {
		return err
	}
	slices.SortFunc(c.nodes, func(a, b servers.Node) int { return a.ID - b.ID })
	return t.Failovers(ctx, c, out)
}

// voteDelay is slightly longer than the election timeout, for which a restarted node withholds its vote.
const voteDelay = 1100 * time.Millisecond

// Leader returns the node that leads the most groups.
func (c *cluster) Leader(ctx context.Context) (int, error) {
	led, total := make([]int, len(c.nodes)), 0
	for i, n := range c.nodes {
		if err := n.AdminClient().Ready(ctx); err != nil {
			return 0, err
		}
		var status admin.Status
		if err := n.AdminClient().GetJSON(ctx, "/v1/status", &status); err != nil {
			return 0, err
		}
		for _, g := range status.Groups {
			if g.Role == "leader" {
				led[i]++
				total++
			}
		}
	}
	if groups := 1 + *shards; total != groups {
		return 0, fmt.Errorf("%d leaders for %d groups", total, groups)
	}
	if c.hasRestarted {
		c.hasRestarted = false
		time.Sleep(voteDelay)
		return c.Leader(ctx)
	}
	return slices.Index(led, slices.Max(led)), nil
}

func (c *cluster) Recover(server int, how trial.Failure) error {
	c.hasRestarted = how == trial.Killed
	return c.Group.Recover(server, how)
}
