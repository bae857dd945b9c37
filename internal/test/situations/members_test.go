package situations

import (
	"fmt"
	"os"
	"strings"

	"github.com/connectraft/connect/internal/operate/overview"
	"github.com/connectraft/connect/internal/test/porttest"
	"github.com/connectraft/connect/internal/test/proctest"
)

const statusWait = "connect status --wait"

func startAll(d *drill) { d.StartAll() }

// kill kills the nodes with the given IDs.
func kill(ids ...int) func(*drill) {
	return func(d *drill) {
		for _, id := range ids {
			d.Kill(d.Nodes[id-1])
		}
	}
}

func memberRows() []row {
	return []row{
		{situation: overview.MemberDown, secure: true, cause: kill(3), advice: "start it with its data directory", manualFix: startAll,
			command: statusWait},
		{situation: overview.NoQuorum, cause: kill(2, 3), advice: "start the missing members", manualFix: startAll},
		{situation: overview.NoResponse, cause: kill(1, 2, 3), advice: "start the missing members", manualFix: startAll},
		{situation: overview.NoLeader, cause: blockPeers(1, 2, 3), advice: "reach each other", manualFix: restoreFiles, command: statusWait},
		{situation: overview.NoLeader, variant: "in another group", hasTable: true, replaceAfter: "1h", cause: loseQuorumOfSmallerGroup,
			advice: "connect status --group ID", manualFix: func(d *drill) {
				flags := d.flags
				d.flags += " --group 2"
				d.awaitAdvice(overview.LogsLost, "mount it and restart the node")
				d.flags = flags
				restoreFiles(d)
			}},
		{situation: overview.Partitioned, cause: cutOff, advice: "check the network", manualFix: restoreFiles, command: statusWait},
		{situation: overview.NotAdded, advice: "Node 4 is waiting to be added", command: "connect member add ",
			cause: func(d *drill) { d.Start(d.Add(1)[0]) }},
		{situation: overview.Removed, advice: "stop it", manualFix: func(d *drill) { d.Forget(d.Nodes[2]) },
			cause: func(d *drill) { d.connect("member remove 3") }},
		{situation: overview.Removed, variant: "by mistake", advice: "start it with an empty directory", manualFix: emptyDisk(3),
			cause: func(d *drill) {
				d.connect("member remove 3")
				d.awaitAdvice(overview.Removed, "")
				restartThird(d)
			},
			then: func(d *drill) { d.mustRun(d.awaitAdvice(overview.NotAdded, "Node 3")) }},
		{situation: overview.OtherCluster, advice: "check the cluster ID", manualFix: restoreFiles,
			cause: func(d *drill) { d.restartEmpty(d.Nodes[2], `id = "test"`, `id = "other"`) }},
		{situation: overview.TwoClusters, variant: "copied cluster file", cause: startWithCopiedConfig, advice: "Check its addresses",
			manualFix: func(d *drill) {
				d.flags = " --admin " + d.Nodes[0].Admin
				restoreFiles(d)
			}},
	}
}

// loseQuorumOfSmallerGroup empties the disk of one of the two voters of group 2, while a node outside that group leads group 1.
func loseQuorumOfSmallerGroup(d *drill) {
	d.connect("group create 2")
	d.connect("member remove 2 --group 2")
	d.connect("status --wait")
	d.connect("transfer 2")
	d.restartEmpty(d.Nodes[2])
}

// edit gives a node its own copy of the cluster file, with the given replacements. It takes effect at the node's next start.
func (d *drill) edit(n *proctest.Node, oldAndNew ...string) {
	text, err := os.ReadFile(d.Config)
	d.must(err)
	n.Config = d.file(fmt.Sprintf("node-%d.toml", n.ID))
	d.must(os.WriteFile(n.Config, []byte(strings.NewReplacer(oldAndNew...).Replace(string(text))), 0o600))
}

// restartEmpty starts a node with an edited cluster file and a new, empty directory.
func (d *drill) restartEmpty(n *proctest.Node, oldAndNew ...string) {
	d.Kill(n)
	d.edit(n, oldAndNew...)
	n.Dir += otherDir
	d.Start(n)
}

const otherDir = "-other"

// restoreFiles restarts the nodes that have edited files, with the shared file and their original directories.
func restoreFiles(d *drill) {
	for _, n := range d.Nodes {
		if n.Config != "" {
			d.Kill(n)
			n.Config, n.Dir = "", strings.TrimSuffix(n.Dir, otherDir)
		}
	}
	d.StartAll()
}

// blockPeers restarts the given nodes with peer ports that no member dials.
func blockPeers(ids ...int) func(*drill) {
	return func(d *drill) {
		for _, id := range ids {
			n := d.Nodes[id-1]
			d.Kill(n)
			peer := fmt.Sprintf("peer = %q\n", n.Peer)
			d.edit(n, peer, fmt.Sprintf("%slisten_peer = %q\n", peer, porttest.Address(d.t)))
		}
		d.StartAll()
	}
}

// cutOff makes the third node unreachable for its peers, and waits until it reports no leader.
func cutOff(d *drill) {
	blockPeers(3)(d)
	d.Nodes[2].AwaitNotReady("no leader")
}

// startWithCopiedConfig restarts node 3 with an empty directory and new addresses. Its copy of the cluster file still lists the
// first two members. Later CLI commands connect to node 3.
func startWithCopiedConfig(d *drill) {
	n, a := d.Nodes[2], porttest.Addresses(d.t, 3)
	d.restartEmpty(n, n.Peer, a[0], n.Client, a[1], n.Admin, a[2])
	d.flags = " --admin " + a[2]
}
