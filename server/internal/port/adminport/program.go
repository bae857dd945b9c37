package adminport

import (
	"net/http"
	"time"

	"github.com/connectraft/connect/internal/operate/admin"
)

// typesBytesMax limits the size of a binary's type description.
const typesBytesMax = 16 << 20

// postUpgradeCheck checks another binary against this node's data. It may read all snapshots, so there is no timeout.
func (a *Port) postUpgradeCheck(w http.ResponseWriter, r *http.Request) error {
	var req admin.CheckProgram
	err := decodeUpTo(w, r, typesBytesMax, &req)
	if err == nil {
		err = http.NewResponseController(w).SetWriteDeadline(time.Time{})
	}
	var check admin.ProgramCheck
	if err == nil {
		check, err = a.options.CheckProgram(r.Context(), req.Types)
	}
	if err != nil {
		return err
	}
	check.Member = a.backend.Config.Node.ID
	return writeJSON(w, check)
}
