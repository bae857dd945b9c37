package situations

import (
	"os"

	"github.com/connectraft/connect/internal/operate/overview"
)

func lowDiskRows() []row {
	return []row{{situation: overview.DiskLow, mounts: true,
		config: "[log]\nsegment = \"512KiB\"\n[limits]\nentry = \"32KiB\"\ncommand = \"32KiB\"\n",
		cause:  outgrowDisk, advice: "another member is the leader", command: "connect snapshot 3 ",
		manualFix: func(d *drill) {
			d.must(os.Remove(d.Nodes[2].Dir + bloats))
			d.write()
		}}}
}

// outgrowDisk moves the third node to a file system that has space for only one snapshot of its padded state.
func outgrowDisk(d *drill) {
	n := d.moveToSmallDisk("size=8m")
	d.must(os.WriteFile(n.Dir+bloats, nil, 0o600))
	d.Start(n)
	d.Ready()
	d.connect("snapshot 3")
}
