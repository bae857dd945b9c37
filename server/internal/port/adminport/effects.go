package adminport

import (
	"context"
	"net/http"

	"github.com/connectraft/connect/internal/operate/admin"
)

// Effects is the part of the effect runner that operators use.
type Effects interface {
	Status(group uint64) []admin.Effect
	Resume(ctx context.Context) error
}

// postResumeEffects resumes the effects that were paused by a restore or recovery.
func (a *Port) postResumeEffects(w http.ResponseWriter, r *http.Request) error {
	if err := decode(w, r, new(struct{})); err != nil {
		return err
	}
	ctx, cancel := operationContext(r)
	defer cancel()
	return writeDone(w, a.options.Effects.Resume(ctx))
}
