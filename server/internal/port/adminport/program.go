package adminport

import (
	"net/http"
	"time"

	"github.com/connectraft/connect/internal/operate/admin"
)

// typesBytesMax bounds the description of a program's types.
const typesBytesMax = 16 << 20

// postUpgradeCheck compares another program with the data of this node. It may read all snapshots, so there is no timeout.
func (a *Port) postUpgradeCheck(w http.ResponseWriter, r *http.Request) {
	var asked admin.CheckProgram
	err := decodeUpTo(w, r, typesBytesMax, &asked)
	if err == nil {
		err = http.NewResponseController(w).SetWriteDeadline(time.Time{})
	}
	var check admin.ProgramCheck
	if err == nil {
		check, err = a.options.CheckProgram(r.Context(), asked.Types)
	}
	if err != nil {
		answerError(w, err)
		return
	}
	check.Member = a.backend.Config.Node.ID
	answerJSON(w, check)
}
