package adminport

import (
	"net/http"
	"time"

	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/node"
)

// postSnapshot writes a snapshot of a group on this node, and answers when it is on disk. A large state takes long, so
// there is no timeout. It is also the operator's step when the node rejects commands for lack of space or memory.
func (a *Port) postSnapshot(w http.ResponseWriter, r *http.Request) {
	var wanted admin.CutSnapshot
	err := decode(w, r, &wanted)
	var g *node.Group
	if err == nil {
		g, err = a.findGroup(wanted.Group)
	}
	if err == nil {
		err = http.NewResponseController(w).SetWriteDeadline(time.Time{})
	}
	var index uint64
	if err == nil {
		index, err = g.Snapshot(r.Context())
		a.backend.Node.ReleaseDiskReserve() // also if the snapshot does not fit: clients have to delete data then
		a.backend.Heap.Release()
	}
	if err != nil {
		answerError(w, err)
		return
	}
	answerJSON(w, admin.SnapshotCut{Index: index, OnDisk: private.Of(g).StateBytes() > 0})
}
