package situations

import "github.com/connectraft/connect/internal/operate/overview"

// emptyDisk restarts the nodes with some ids on empty directories.
func emptyDisk(ids ...int) func(*drill) {
	return func(d *drill) {
		for _, id := range ids {
			d.Wipe(d.Nodes[id-1])
		}
		d.StartAll()
	}
}

func newDiskRows() []row {
	return []row{
		{situation: overview.NewDiskWaits, secure: true, replaceAfter: "never", cause: emptyDisk(3),
			says: "its former disk is gone", command: "connect member replace 3="},
	}
}
