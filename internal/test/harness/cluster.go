package harness

import (
	"cmp"
	"os"
	"os/exec"
	"slices"
)

// Node is a member of a Cluster, across restarts.
type Node struct {
	Member
	*Process        // the latest run; nil before the first
	Dir      string // data directory
	Log      string // file with the output of all its runs
	Program  string // overrides the cluster's binary
	Config   string // overrides the cluster's file
}

func (n *Node) node() *Node { return n }

// embedsNode is a pointer to a struct that embeds Node, and adds the state of a particular test.
type embedsNode interface {
	comparable
	node() *Node
}

// Cluster is a set of nodes and their cluster file. It is not safe for concurrent use.
type Cluster[N embedsNode] struct {
	ClusterID string
	Config    string // the cluster file
	Tables    string // TOML tables that follow the members
	Program   string
	Args      []string        // extra arguments for every node
	Prepare   func(*exec.Cmd) // if set, adjusts the command of every node
	Nodes     []N

	newest uint64 // the last ID that Append assigned
}

// Append adds a node and gives it the next ID. The ID of a removed node is not reused.
func (c *Cluster[N]) Append(n N) {
	c.newest++
	n.node().ID = c.newest
	c.Nodes = append(c.Nodes, n)
}

// Remove removes nodes without stopping them. Earlier values of c.Nodes stay intact.
func (c *Cluster[N]) Remove(nodes ...N) {
	c.Nodes = slices.DeleteFunc(slices.Clone(c.Nodes), func(n N) bool { return slices.Contains(nodes, n) })
}

// Members returns the nodes' entries in the cluster file.
func (c *Cluster[N]) Members() (members []Member) {
	for _, n := range c.Nodes {
		members = append(members, n.node().Member)
	}
	return members
}

// WriteConfig writes the cluster file.
func (c *Cluster[N]) WriteConfig() error {
	return WriteConfig(c.Config, c.ClusterID, c.Members(), c.Tables)
}

// Command returns the command that runs a node, not started.
func (c *Cluster[N]) Command(node N) *exec.Cmd {
	n := node.node()
	args := NodeArgs(cmp.Or(n.Config, c.Config), n.ID, n.Dir)
	cmd := exec.Command(cmp.Or(n.Program, c.Program), append(args, c.Args...)...)
	if c.Prepare != nil {
		c.Prepare(cmd)
	}
	return cmd
}

// Launch starts a node's process. See [Start] for onExit.
func (c *Cluster[N]) Launch(n N, onExit func(*os.ProcessState)) error {
	process, err := Start(c.Command(n), n.node().Log, onExit)
	if err == nil {
		n.node().Process = process
	}
	return err
}

// Kill sends SIGKILL to all the nodes before it waits for any of them.
func Kill[N embedsNode](nodes ...N) {
	for _, n := range nodes {
		_ = n.node().Signal(os.Kill) // It may have exited already.
	}
	for _, n := range nodes {
		n.node().Kill()
	}
}
