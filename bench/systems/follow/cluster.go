package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"

	"github.com/connectraft/connect/bench/servers"
	"github.com/connectraft/connect/bench/trial"
	"github.com/connectraft/connect/client"
)

// cluster is three node processes with the default configuration.
type cluster struct {
	servers *servers.Group
	nodes   []node         // the leader comes first
	client  *client.Client // for writes
}

// node has the addresses of a process.
type node struct{ client, admin, http string }

// startCluster runs a program that is in the directory of this one, and waits until its nodes serve.
func startCluster(ctx context.Context, directory, program string) (_ *cluster, err error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	addresses, err := servers.Addresses(12)
	if err != nil {
		return nil, err
	}
	c := &cluster{servers: servers.New(directory)}
	defer func() {
		if err != nil {
			c.close()
		}
	}()
	config := "[cluster]\nid = \"bench\"\n"
	for a := range slices.Chunk(addresses, 4) {
		c.nodes = append(c.nodes, node{client: a[1], admin: a[2], http: a[3]})
		config += fmt.Sprintf("[[member]]\nid = %d\npeer = %q\nclient = %q\nadmin = %q\n", len(c.nodes), a[0], a[1], a[2])
		if program != "kv" { // which has no typed commands
			config += fmt.Sprintf("http = %q\n", a[3])
		}
	}
	file := filepath.Join(directory, "cluster.toml")
	if err := os.WriteFile(file, []byte(config), 0o600); err != nil {
		return nil, err
	}
	for _, id := range []string{"1", "2", "3"} {
		if err := c.servers.Start(id, filepath.Join(filepath.Dir(self), program), "-config", file, "-id", id, "-data", id); err != nil {
			return nil, err
		}
	}
	if err := trial.Await(ctx, "the nodes do not serve", c.findLeader); err != nil {
		return nil, err
	}
	c.client, err = c.nodes[0].open()
	return c, err
}

var leaderRole = regexp.MustCompile(`"role": ?"leader"`)

// findLeader moves the leader to the front. It fails unless all nodes are ready.
func (c *cluster) findLeader(ctx context.Context) error {
	leader := -1
	for i, n := range c.nodes {
		if _, err := n.get(ctx, "/readyz"); err != nil {
			return err
		}
		if status, err := n.get(ctx, "/status"); err == nil && leaderRole.MatchString(status) {
			leader = i
		}
	}
	if leader < 0 {
		return errors.New("no node leads")
	}
	c.nodes[0], c.nodes[leader] = c.nodes[leader], c.nodes[0]
	return nil
}

func (c *cluster) close() {
	if c.client != nil {
		_ = c.client.Close()
	}
	_ = c.servers.Close()
}

var (
	subscribersMetric = regexp.MustCompile(`(?m)^connect_subscribers(?:\{.*\})? (\d+)$`)
	heapAndStacks     = regexp.MustCompile(`(?ms)^# HeapAlloc = (\d+)$.*^# Stack = (\d+) /`)
)

// subscribers returns how many subscribers the nodes have.
func (c *cluster) subscribers(ctx context.Context) (sum int, _ error) {
	for _, n := range c.nodes {
		count, err := n.sum(ctx, "/metrics", subscribersMetric)
		if err != nil {
			return 0, err
		}
		sum += int(count)
	}
	return sum, nil
}

func (c *cluster) awaitSubscribers(ctx context.Context, want int) error {
	return trial.Await(ctx, fmt.Sprintf("want %d subscribers", want), func(ctx context.Context) error {
		count, err := c.subscribers(ctx)
		if err == nil && count != want {
			err = fmt.Errorf("the nodes have %d", count)
		}
		return err
	})
}

// memory returns the live heap and the stacks of each node.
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

// ownMemory returns the live heap and the stacks of this process.
func ownMemory() int64 {
	runtime.GC()
	runtime.GC()
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc + stats.StackInuse)
}

// open returns a client whose subscribers are on this node.
func (n node) open() (*client.Client, error) {
	return client.Open(client.Options{Addresses: []string{n.client}})
}

// sum adds the numbers that the groups of an expression match in a page of the admin port.
func (n node) sum(ctx context.Context, path string, numbers *regexp.Regexp) (sum int64, _ error) {
	page, err := n.get(ctx, path)
	if err != nil {
		return 0, err
	}
	match := numbers.FindStringSubmatch(page)
	if match == nil {
		return 0, fmt.Errorf("%s has no match for %s", path, numbers)
	}
	for _, digits := range match[1:] {
		number, _ := strconv.ParseInt(digits, 10, 64)
		sum += number
	}
	return sum, nil
}

// get returns a page of the admin port.
func (n node) get(ctx context.Context, path string) (string, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+n.admin+path, nil)
	if err != nil {
		return "", err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return "", err
	}
	defer func() { _ = response.Body.Close() }()
	body, err := io.ReadAll(response.Body)
	if err == nil && response.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s: %s", path, response.Status, strings.TrimSpace(string(body)))
	}
	return string(body), err
}
