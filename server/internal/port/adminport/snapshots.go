package adminport

import (
	"net/http"
	"time"

	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/system/private"
)

// postSnapshot takes a local snapshot of a group, and responds once it is on disk. There is no timeout, because a large state
// takes long. Operators also use it to unblock writes on a node that is short of disk space or memory.
func (a *Port) postSnapshot(w http.ResponseWriter, r *http.Request, req admin.CutSnapshot) error {
	g, err := a.findGroup(req.Group)
	if err == nil {
		err = http.NewResponseController(w).SetWriteDeadline(time.Time{})
	}
	var index uint64
	if err == nil {
		index, err = g.Snapshot(r.Context())
		a.backend.Node.ReleaseDiskReserve() // even if the snapshot failed, so that clients can delete data
		a.backend.Heap.Release()
	}
	if err != nil {
		return err
	}
	return writeJSON(w, admin.SnapshotCut{Index: index, OnDisk: private.Of(g).StateBytes() > 0})
}
