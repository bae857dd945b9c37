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
	var req admin.UpgradeCheckRequest
	err := decodeUpTo(w, r, typesBytesMax, &req)
	if err == nil {
		err = http.NewResponseController(w).SetWriteDeadline(time.Time{})
	}
	var check admin.UpgradeCheckResponse
	if err == nil {
		check, err = a.options.CheckUpgrade(r.Context(), req.Types)
	}
	if err != nil {
		return err
	}
	check.Member = a.backend.Config.Node.ID
	return writeJSON(w, check)
}

// postUpgradeFinalize activates the service version that a hold has deferred.
func (a *Port) postUpgradeFinalize(w http.ResponseWriter, r *http.Request) error {
	if err := decode(w, r, &struct{}{}); err != nil {
		return err
	}
	ctx, cancel := operationContext(r)
	defer cancel()
	version, err := a.options.FinalizeUpgrade(ctx)
	if err != nil {
		return err
	}
	return writeJSON(w, admin.Finalized{ServiceVersion: version})
}

// service returns the value of admin.Status.Service.
func (a *Port) service() *admin.Service {
	rollout := &a.backend.Rollout
	if rollout.Supported.Newest <= 1 {
		return nil
	}
	return &admin.Service{Oldest: rollout.Supported.Oldest, Newest: rollout.Supported.Newest, Hold: rollout.Hold}
}
