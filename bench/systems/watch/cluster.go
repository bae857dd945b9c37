package main

import (
	"context"
	"fmt"
	"os"
	"regexp"
	"runtime"
	"strconv"

	"github.com/connectraft/connect/bench/servers"
	"github.com/connectraft/connect/bench/trial"
	"github.com/connectraft/connect/client"
)

// cluster is three node processes with the default configuration.
type cluster struct {
	servers *servers.Group
	nodes   []node         // the leader comes first
	client  *client.Client // sends the writes
}

type node struct{ servers.Node }

// startCluster starts this binary as three nodes, and waits until they are ready.
func startCluster(ctx context.Context, directory string) (*cluster, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	c := &cluster{servers: servers.New(directory)}
	nodes, err := c.servers.StartNodes(ctx, self, 3, true, "")
	for _, n := range nodes {
		c.nodes = append(c.nodes, node{n})
	}
	if err == nil {
		c.client, err = c.nodes[0].open()
	}
	if err != nil {
		c.close()
		return nil, err
	}
	return c, nil
}

func (c *cluster) close() {
	if c.client != nil {
		_ = c.client.Close()
	}
	_ = c.servers.Close()
}

var (
	watchersMetric = regexp.MustCompile(`(?m)^connect_subscribers(?:\{.*\})? (\d+)$`)
	heapAndStacks  = regexp.MustCompile(`(?ms)^# HeapAlloc = (\d+)$.*^# Stack = (\d+) /`)
)

// watchers returns the number of watchers on all nodes.
func (c *cluster) watchers(ctx context.Context) (sum int, _ error) {
	for _, n := range c.nodes {
		count, err := n.sum(ctx, "/metrics", watchersMetric)
		if err != nil {
			return 0, err
		}
		sum += int(count)
	}
	return sum, nil
}

func (c *cluster) awaitWatchers(ctx context.Context, want int) error {
	return trial.Await(ctx, fmt.Sprintf("want %d watchers", want), func(ctx context.Context) error {
		count, err := c.watchers(ctx)
		if err == nil && count != want {
			err = fmt.Errorf("the nodes have %d", count)
		}
		return err
	})
}

// memory forces a garbage collection, and returns each node's live heap and stack memory in bytes.
func (c *cluster) memory(ctx context.Context) (bytes []int64, err error) {
	bytes = make([]int64, len(c.nodes))
	for i, n := range c.nodes {
		for range 2 { // the second collection empties every sync.Pool
			if bytes[i], err = n.sum(ctx, "/debug/pprof/heap?gc=1&debug=1", heapAndStacks); err != nil {
				return nil, err
			}
		}
	}
	return bytes, nil
}

// ownMemory returns this process's live heap and stack memory in bytes.
func ownMemory() int64 {
	runtime.GC()
	runtime.GC()
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc + stats.StackInuse)
}

// open returns a client whose watches run on this node.
func (n node) open() (*client.Client, error) {
	return client.Open(client.Options{Addresses: []string{n.Client}})
}

// sum fetches an admin endpoint, and adds up the numbers that the regular expression captures.
func (n node) sum(ctx context.Context, path string, numbers *regexp.Regexp) (sum int64, _ error) {
	body, err := n.AdminClient().Get(ctx, path)
	if err != nil {
		return 0, err
	}
	match := numbers.FindStringSubmatch(string(body))
	if match == nil {
		return 0, fmt.Errorf("%s has no match for %s", path, numbers)
	}
	for _, digits := range match[1:] {
		number, _ := strconv.ParseInt(digits, 10, 64)
		sum += number
	}
	return sum, nil
}
