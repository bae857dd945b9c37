package situations

import (
	"io"

	"github.com/connectraft/connect/internal/operate/overview"
	"github.com/connectraft/connect/internal/system/vfs"
	"github.com/connectraft/connect/wal"
)

func bootRows() []row {
	var lock io.Closer
	lockDirectory := func(d *drill) {
		d.Kill(d.Nodes[2])
		var err error
		lock, err = wal.Lock(vfs.OS{}, d.Nodes[2].Dir+"/wal")
		d.must(err)
		d.StartAll()
	}
	return []row{{situation: overview.CannotStart, secure: true, cause: lockDirectory, advice: "fix the problem",
		manualFix: func(d *drill) { d.must(lock.Close()); d.StartAll() }, command: statusWait}}
}
