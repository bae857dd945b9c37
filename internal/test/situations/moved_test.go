package situations

import (
	"os"

	"github.com/connectraft/connect/internal/operate/overview"
	"github.com/connectraft/connect/internal/test/porttest"
	"github.com/connectraft/connect/internal/test/proctest"
)

func movedRows() []row {
	var copied proctest.Node
	return []row{
		{situation: overview.MemberMoved, advice: "update its addresses", command: "connect member readdress ", cause: func(d *drill) {
			kill(1, 2, 3)(d) // running members would pick up the new address automatically
			d.move(d.Nodes[2])
			d.StartAll()
		}},
		{situation: overview.DirectoryCopied, advice: "stop the duplicate", cause: func(d *drill) {
			d.Kill(d.Nodes[2])
			copied = *d.Nodes[2]
			copied.Dir += otherDir
			d.must(os.CopyFS(copied.Dir, os.DirFS(d.Nodes[2].Dir)))
			d.StartAll()
			d.Ready()
			d.move(&copied)
			d.Start(&copied)
			d.t.Cleanup(func() { d.Kill(&copied) })
		}, manualFix: func(d *drill) { d.Kill(&copied) }},
	}
}

// move gives a stopped node new addresses in a separate cluster file, which the operator uses from now on.
func (d *drill) move(n *proctest.Node) {
	a := porttest.Addresses(d.t, 3)
	d.edit(n, n.Peer, a[0], n.Client, a[1], n.Admin, a[2])
	d.flags = " --config " + overview.ShellQuote(n.Config)
}
