package adminport

import (
	"net/http"

	"github.com/connectraft/connect/internal/operate/admin"
)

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
