package main

import (
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/internal/test/harness"
	"github.com/connectraft/connect/internal/test/proctest"
	"github.com/connectraft/connect/internal/test/resptest"
)

// replyOf returns the first line of a node's reply to a command, on a new connection.
func replyOf(t *testing.T, n *proctest.Node, command string) string {
	t.Helper()
	c, err := resptest.Dial(n.Client)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	reply, err := c.Do(command, time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	return reply
}

// awaitRejection waits until a node's /readyz reports a rejection by peers that contains text, and returns the response.
func awaitRejection(t *testing.T, n *proctest.Node, text string) (reason string) {
	t.Helper()
	proctest.Within(t, time.Minute, "the node is rejected with "+text, func() bool {
		_, body := n.Get("/readyz")
		reason = string(body)
		return strings.Contains(reason, "rejected by peers") && strings.Contains(reason, text)
	})
	return reason
}

// awaitDirectories waits until the cluster has recorded the incarnation of every member's data directory.
func awaitDirectories(t *testing.T, c *proctest.Cluster) {
	t.Helper()
	o := proctest.NewOperator(t, "../../cmd/connect")
	proctest.Within(t, time.Minute, "all incarnations are recorded", func() bool {
		_, output := o.Try("member list --json --admin", c.Nodes[0].Admin)
		return strings.Count(output, `"incarnation":`)-strings.Count(output, `"incarnation":0`) == len(c.Nodes)
	})
}

// copyClusterConfig returns a new cluster with the given cluster's ID. Its addresses are new, except those that keep copies.
func copyClusterConfig(t *testing.T, of *proctest.Cluster, keep func(copied, original []harness.Member)) *proctest.Cluster {
	t.Helper()
	members := proctest.New(t, "", len(of.Nodes), "").Members() // only for their addresses
	keep(members, of.Members())
	return proctest.NewWith(t, proctest.Self(t), "test", members, "")
}

// TestCopiedClusterFileIsRejected starts empty nodes whose cluster file still contains addresses of a running cluster.
// The nodes must be rejected, and their writes must not reach that cluster.
func TestCopiedClusterFileIsRejected(t *testing.T) {
	t.Parallel()
	proctest.Long(t)
	o := proctest.NewOperator(t, "../../cmd/connect")
	production := proctest.New(t, proctest.Self(t), 3, "")
	production.StartAll()
	production.Ready()
	awaitDirectories(t, production)
	for name, keep := range map[string]func(copied, original []harness.Member){
		"addresses of one member":  func(copied, original []harness.Member) { copied[2] = original[2] },
		"addresses of two members": func(copied, original []harness.Member) { copy(copied[1:], original[1:]) },
		"addresses of two members and own peer address": func(copied, original []harness.Member) {
			copy(copied[1:], original[1:])
			copied[0].ListenPeer, copied[0].Peer = copied[0].Peer, original[0].Peer
		},
	} {
		t.Run(name, func(t *testing.T) {
			staging := copyClusterConfig(t, production, keep)
			n := staging.Nodes[0]
			staging.Start(n)
			if reason := awaitRejection(t, n, ""); strings.Contains(reason, "member replace") {
				t.Errorf("/readyz suggests joining the other cluster: %s", reason)
			}
			if reply := replyOf(t, n, "SET written here"); !strings.HasPrefix(reply, "-CLOSED") {
				t.Errorf("SET over RESP = %s, want CLOSED", reply)
			}
			// The binary client retries rejected writes until its timeout, so keep the timeout short.
			binary, err := client.Open(client.Options{Addresses: []string{n.Client}, Timeout: 300 * time.Millisecond})
			if err != nil {
				t.Fatal(err)
			}
			defer binary.Close()
			if r, err := binary.Write(t.Context(), client.Command("SET", "written", "here")); err == nil {
				t.Errorf("SET over the binary protocol = %q, want an error", r.Answer)
			}
			code, output := o.Try("status --config", staging.Config)
			if code != 1 || !strings.Contains(output, "Two clusters with one id") || strings.Contains(output, "connect member") {
				t.Errorf("connect status: exit code %d, output:\n%s", code, output)
			}
		})
	}
	production.Ready()
	if reply := replyOf(t, production.Nodes[0], "EXISTS written"); reply != ":0" {
		t.Errorf("EXISTS on the original cluster = %s, want :0", reply)
	}
}

// A member restarts with an empty directory. Its cluster file lists admin or client addresses of another cluster with the same ID. Its
// clients' requests must not reach that cluster.
func TestLostDirectoryWithAddressesOfAnotherCluster(t *testing.T) {
	fulltest.Only(t)
	t.Parallel()
	production, staging := proctest.New(t, proctest.Self(t), 3, ""), proctest.New(t, proctest.Self(t), 3, "")
	production.StartAll()
	staging.StartAll()
	for _, c := range []*proctest.Cluster{production, staging} {
		c.Ready()
		awaitDirectories(t, c)
	}
	lost := staging.Nodes[0]
	staging.Kill(lost)
	for name, admins := range map[string]*proctest.Cluster{"wrong": production, "right": staging} {
		nodes := []harness.Member{lost.Member}
		for i := 1; i < 3; i++ {
			nodes = append(nodes, harness.Member{Peer: staging.Nodes[i].Peer, Client: production.Nodes[i].Client, Admin: admins.Nodes[i].Admin})
		}
		c := proctest.NewWith(t, proctest.Self(t), "test", nodes, "[raft]\nreplace_after = \"never\"\n")
		c.Start(c.Nodes[0])
		c.Nodes[0].AwaitNotReady(`replace_after is "never"`) // it now looks for a member to serve its clients
		if reply := replyOf(t, lost, "SET written here"); !strings.HasPrefix(reply, "-CLOSED") {
			t.Errorf("SET with the %s admin addresses = %s, want CLOSED", name, reply)
		}
		c.Kill(c.Nodes[0])
	}
}

// TestSeparatelyBootstrappedNodesReportConflict gives one cluster file to nodes that each bootstrapped a single-node cluster.
func TestSeparatelyBootstrappedNodesReportConflict(t *testing.T) {
	t.Parallel()
	o := proctest.NewOperator(t, "../../cmd/connect")
	c := proctest.New(t, proctest.Self(t), 3, "")
	for i, n := range c.Nodes {
		alone := proctest.NewWith(t, proctest.Self(t), "test", c.Members(), "")
		self := alone.Nodes[i]
		self.Dir = n.Dir
		alone.Forget(alone.Nodes[(i+1)%3], alone.Nodes[(i+2)%3])
		alone.StartAll()
		alone.Ready()
		alone.Kill(self)
	}
	c.StartAll()
	for _, n := range c.Nodes {
		awaitRejection(t, n, "two clusters")
		if reply := replyOf(t, n, "SET written here"); !strings.HasPrefix(reply, "-CLOSED") {
			t.Errorf("node %d: SET = %s, want CLOSED", n.ID, reply)
		}
	}
	code, output := o.Try("status --config", c.Config)
	if code != 1 || !strings.Contains(output, "3 of 3 members are not healthy") || !strings.Contains(output, "Two clusters with one id") {
		t.Errorf("connect status: exit code %d, output:\n%s", code, output)
	}
}
