package servers

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/connectraft/connect/bench/trial"
	"github.com/connectraft/connect/internal/test/harness"
)

// Node holds the member ID and the addresses of a Connect node.
type Node struct {
	ID                        int
	Peer, Client, Admin, HTTP string
}

// StartNodes starts a cluster, waits until its nodes are ready, and returns them with the leader first. Only a typed service can
// have an HTTP port. tables is appended to the cluster file, and args precede the flags of each node. A node's data directory is
// named after its ID.
func (g *Group) StartNodes(ctx context.Context, binary string, count int, hasHTTP bool, tables string,
	args ...string) (nodes []Node, _ error) {
	addresses, err := Addresses(4 * count)
	if err != nil {
		return nil, err
	}
	var members []harness.Member
	for a := range slices.Chunk(addresses, 4) {
		m := harness.Member{ID: uint64(len(members) + 1), Peer: a[0], Client: a[1], Admin: a[2]}
		if m.Peer, err = g.AdvertisedAddress(len(members), a[0]); err != nil {
			return nil, err
		}
		if m.Peer != a[0] {
			m.ListenPeer = a[0]
		}
		if hasHTTP {
			m.HTTP = a[3]
		}
		members = append(members, m)
		nodes = append(nodes, Node{ID: int(m.ID), Peer: m.Peer, Client: m.Client, Admin: m.Admin, HTTP: m.HTTP})
	}
	file := filepath.Join(g.directory, "cluster.toml")
	if err := harness.WriteConfig(file, "bench", members, tables); err != nil {
		return nil, err
	}
	for _, m := range members {
		name := fmt.Sprint(m.ID)
		if err := g.Start(name, binary, slices.Concat(args, harness.NodeArgs(file, m.ID, name))...); err != nil {
			return nil, err
		}
	}
	return nodes, trial.Await(ctx, "the nodes do not serve", func(ctx context.Context) error { return findLeader(ctx, nodes) })
}

// findLeader moves the leader to the front. It fails unless all nodes are ready.
func findLeader(ctx context.Context, nodes []Node) error {
	leader := -1
	for i, n := range nodes {
		if err := n.AdminClient().Ready(ctx); err != nil {
			return err
		}
		var status struct{ Role string }
		if err := n.AdminClient().GetJSON(ctx, "/status", &status); err == nil && status.Role == "leader" {
			leader = i
		}
	}
	if leader < 0 {
		return errors.New("no node leads")
	}
	nodes[0], nodes[leader] = nodes[leader], nodes[0]
	return nil
}

// AdminClient returns a client for the node's admin port. It reuses connections, so that polling costs the node little.
func (n Node) AdminClient() harness.AdminClient {
	return harness.AdminClient{Address: n.Admin, Transport: http.DefaultTransport}
}

// Post sends a request to the admin port, and fails unless the response contains success.
func (n Node) Post(ctx context.Context, path, content, success string) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+n.Admin+path, strings.NewReader(content))
	if err != nil {
		return err
	}
	request.Header.Set("Content-Type", "application/json")
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err == nil && !strings.Contains(string(body), success) {
		err = fmt.Errorf("POST %s %s: %q", path, content, body)
	}
	return err
}

// Profile is the node's [trial.Profiler].
func (n Node) Profile(ctx context.Context, kind string, duration time.Duration) ([]byte, error) {
	return n.AdminClient().Get(ctx, fmt.Sprintf("/debug/pprof/%s?seconds=%f", kind, duration.Seconds()))
}
