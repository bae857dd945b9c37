package situations

import (
	"os"
	"path/filepath"
	"slices"

	"github.com/connectraft/connect/internal/operate/overview"
	"github.com/connectraft/connect/internal/test/proctest"
)

func corruptionRows() []row {
	return []row{{situation: overview.LogsCorrupted, cause: corruptAllMembers, advice: "3 of the 3 voters", manualFix: kill(1, 2, 3),
		command: "connect recover /", then: recoverAndAddMembers}}
}

// corruptAllMembers deletes the WAL superblocks of node 1, and destroys the snapshots of nodes 2 and 3. Node 1 then has the only intact
// snapshots, but cannot send them, because it may have lost the end of its log.
func corruptAllMembers(d *drill) {
	d.await("all logs are truncated", func() bool {
		d.write()
		d.connect("snapshot 1 2 3")
		return !slices.ContainsFunc(d.Nodes, func(n *proctest.Node) bool { return n.Report().Groups[0].FirstIndex <= 2 })
	})
	kill(1, 2, 3)(d)
	for _, name := range []string{"superblock.a", "superblock.b"} {
		d.must(os.Remove(filepath.Join(d.Nodes[0].Dir, "wal", name)))
	}
	d.must(os.RemoveAll(filepath.Join(d.Nodes[1].Dir, "snap")))
	snapshots, err := filepath.Glob(filepath.Join(d.Nodes[2].Dir, "snap", "*.snap"))
	d.must(err)
	for _, path := range snapshots {
		d.must(os.Truncate(path, 100))
	}
	d.StartAll()
}
