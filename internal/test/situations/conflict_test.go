package situations

import (
	"os"
	"slices"
	"strings"

	"github.com/connectraft/connect/internal/operate/overview"
)

// bootstrapAlone reinstalls the third node as a single-node cluster, and lets it accept a write while the others are down.
func bootstrapAlone(d *drill) {
	kill(1, 2, 3)(d)
	text, err := os.ReadFile(d.Config)
	d.must(err)
	parts := slices.DeleteFunc(strings.Split(string(text), "[[member]]"), func(part string) bool {
		return strings.Contains(part, d.Nodes[0].Peer) || strings.Contains(part, d.Nodes[1].Peer)
	})
	d.restartEmpty(d.Nodes[2], string(text), strings.Join(parts, "[[member]]"))
	d.write()
	d.Kill(d.Nodes[2])
	d.StartAll()
}

// bootstrapUnmounted starts all nodes on empty directories, and then restarts the first node on its original directory.
func bootstrapUnmounted(d *drill) {
	d.Await("the first node has all writes", func() bool { return strings.HasPrefix(d.send(d.Nodes[0], "incr"), ":") })
	kill(1, 2, 3)(d)
	for _, n := range d.Nodes {
		d.restartEmpty(n)
	}
	d.Ready()
	first := d.Nodes[0]
	d.Kill(first)
	first.Dir = strings.TrimSuffix(first.Dir, otherDir)
	d.Start(first)
	d.Await("the new cluster rejects its clients", func() bool { return d.Nodes[1].Report().Conflict != "" })
	d.awaitAdvice(overview.TwoClusters, "(members 2 3) is newer")
	if !strings.Contains(d.shown, " ago, members 2 3, last index ") {
		d.t.Errorf("connect status does not list the cluster of members 2 and 3:\n%s", d.shown)
	}
}

func conflictRows() []row {
	return []row{
		{situation: overview.TwoClusters, cause: bootstrapUnmounted, advice: "restart its nodes with their previous data directories",
			manualFix: restoreFiles},
		{situation: overview.TwoClusters, variant: "one disk is left", cause: bootstrapUnmounted, advice: "run connect recover",
			manualFix: func(d *drill) {
				kill(1, 2, 3)(d)
				if d.try("connect recover "+overview.ShellQuote(d.Nodes[0].Dir)+" "+overview.ShellQuote(d.Nodes[1].Dir)+d.flags) == 0 {
					d.t.Fatalf("connect recover accepted directories of two clusters:\n%s", d.shown)
				}
				d.Wipe(d.Nodes[1])
				d.Wipe(d.Nodes[2])
				d.connect("recover " + overview.ShellQuote(d.Nodes[0].Dir))
				recoverAndStart(d)
				d.connect("member add " + d.Nodes[1].Admin + " " + d.Nodes[2].Admin) // recover prints this only for survivors
			}},
		{situation: overview.TwoClusters, variant: "bootstrapped alone", cause: bootstrapAlone, advice: "empty their current directories",
			manualFix: func(d *drill) {
				d.Wipe(d.Nodes[2])
				d.Nodes[2].Config = ""
				d.StartAll()
			}},
	}
}
