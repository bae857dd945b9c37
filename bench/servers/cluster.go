package servers

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/connectraft/connect/bench/trial"
)

// Node has the member ID and the addresses of a node of Connect.
type Node struct {
	ID                  int
	Client, Admin, HTTP string
}

// StartCluster starts three nodes of a program with the default configuration, and waits until they serve. The leader comes first.
// Only a typed service can have an HTTP port.
func (g *Group) StartCluster(ctx context.Context, program string, hasHTTP bool) ([]Node, error) {
	return g.StartNodes(ctx, program, 3, hasHTTP, "")
}

// StartNodes is like StartCluster, with any number of nodes and additional TOML tables. Node N stores its data in the directory N.
func (g *Group) StartNodes(ctx context.Context, program string, count int, hasHTTP bool, tables string) (nodes []Node, _ error) {
	addresses, err := Addresses(4 * count)
	if err != nil {
		return nil, err
	}
	config := "[cluster]\nid = \"bench\"\n" + tables
	for a := range slices.Chunk(addresses, 4) {
		nodes = append(nodes, Node{ID: len(nodes) + 1, Client: a[1], Admin: a[2], HTTP: a[3]})
		config += fmt.Sprintf("[[member]]\nid = %d\npeer = %q\nclient = %q\nadmin = %q\n", len(nodes), a[0], a[1], a[2])
		if hasHTTP {
			config += fmt.Sprintf("http = %q\n", a[3])
		}
	}
	file := filepath.Join(g.directory, "cluster.toml")
	if err := os.WriteFile(file, []byte(config), 0o600); err != nil {
		return nil, err
	}
	for i := range count {
		id := strconv.Itoa(i + 1)
		if err := g.Start(id, program, "-config", file, "-id", id, "-data", id); err != nil {
			return nil, err
		}
	}
	return nodes, trial.Await(ctx, "the nodes do not serve", func(ctx context.Context) error { return findLeader(ctx, nodes) })
}

var leaderRole = regexp.MustCompile(`"role": ?"leader"`)

// findLeader moves the leader to the front. It fails unless all nodes are ready.
func findLeader(ctx context.Context, nodes []Node) error {
	leader := -1
	for i, n := range nodes {
		if _, err := n.Get(ctx, "/readyz"); err != nil {
			return err
		}
		if status, err := n.Get(ctx, "/status"); err == nil && leaderRole.MatchString(status) {
			leader = i
		}
	}
	if leader < 0 {
		return errors.New("no node leads")
	}
	nodes[0], nodes[leader] = nodes[leader], nodes[0]
	return nil
}

// Get returns a page of the admin port.
func (n Node) Get(ctx context.Context, path string) (string, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+n.Admin+path, nil)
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
