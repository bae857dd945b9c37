package adminport

import (
	"errors"
	"net/http"

	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/server/internal/port/redis/databases"
	"github.com/connectraft/connect/server/internal/request/backend"
)

// postGroups creates a group.
func (a *Port) postGroups(w http.ResponseWriter, r *http.Request, wanted admin.NewGroup) error {
	if wanted.Group == 0 {
		return invalid("group = 0: want a number of 1 or more")
	}
	if wanted.Group != backend.FirstGroup { // the first group always exists
		// A group that no node can start must not get into the catalog.
		if err := a.options.CheckGroup(wanted.Group); err != nil {
			return invalid("%v", err)
		}
	}

	a.backend.Logger.Info("group creation requested", "group", wanted.Group, "from", r.RemoteAddr)
	err := a.backend.CreateGroup(r.Context(), wanted.Group)
	if errors.Is(err, databases.ErrHasKeys) {
		err = invalid("%v", err)
	}
	return writeDone(w, err)
}

// deleteGroup removes a group with everything in it.
func (a *Port) deleteGroup(w http.ResponseWriter, r *http.Request) error {
	id, err := parseGroup(r.PathValue("group"))
	if err == nil && id == backend.FirstGroup {
		err = invalid("group %d: this group stores the group catalog and cannot be removed", id)
	}
	if err != nil {
		return err
	}
	a.backend.Logger.Info("group removal requested", "group", id, "from", r.RemoteAddr)
	return writeDone(w, a.backend.Node.RemoveGroup(r.Context(), id))
}
