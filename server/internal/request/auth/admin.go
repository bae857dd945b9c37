package auth

import (
	"net/http"

	"github.com/connectraft/connect/internal/security/access"
)

// IsAdmin reports whether the sender of a request that [Rules.NeedsUser] selected may use the routes of the role admin.
func (g *Authorizer) IsAdmin(r *http.Request) bool {
	return g == nil || r.Context().Value(requestKey{}).(*requestState).grant.Has(access.Admin.String())
}
