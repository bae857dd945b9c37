package adminport

import (
	"net/http"
	"time"

	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/node"
)

// postSnapshot has this node write a snapshot of a group, and answers when it is on disk. A large state takes its time, so
// only the caller ends the wait.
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
	}
	if err != nil {
		answerError(w, err)
		return
	}
	answerJSON(w, admin.SnapshotCut{Index: index})
}
