package situations

import (
	"os"
	"slices"
	"strings"

	"github.com/connectraft/connect/internal/operate/overview"
)

// beginAlone reinstalls the third node with a file that names no other member, and lets it take a write while the others are down.
func beginAlone(d *drill) {
	kill(1, 2, 3)(d)
	text, err := os.ReadFile(d.Config)
	d.must(err)
	parts := slices.DeleteFunc(strings.Split(string(text), "[[member]]"), func(part string) bool {
		return strings.Contains(part, d.Nodes[0].Peer) || strings.Contains(part, d.Nodes[1].Peer)
	})
	d.restartEmpty(d.Nodes[2], string(text), strings.Join(parts, "[[member]]"))
	d.write()
	d.Kill(d.Nodes[2]) // after a restart it no longer stops by itself, and takes itself for healthy
	d.StartAll()
}

func apartRows() []row {
	return []row{
		{situation: overview.BeganApart, cause: beginAlone, says: "start it on an empty directory", command: waits, byHand: func(d *drill) {
			d.Wipe(d.Nodes[2])
			d.Nodes[2].Config = ""
			d.StartAll()
		}},
	}
}
