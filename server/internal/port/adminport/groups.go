package adminport

import (
	"errors"
	"net/http"

	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/server/internal/port/redis/databases"
	"github.com/connectraft/connect/server/internal/request/backend"
)

// postGroups creates a group.
func (a *Port) postGroups(w http.ResponseWriter, r *http.Request) error {
	var wanted admin.NewGroup
	err := decode(w, r, &wanted)
	if err == nil && wanted.Group == 0 {
		err = invalid("group = 0: want a number of 1 or more")
	}
	if err == nil && wanted.Group != backend.FirstGroup { // the first group always exists
		// A group that no node can start must not get into the catalog.
		if cannot := a.options.CheckGroup(wanted.Group); cannot != nil {
			err = invalid("%v", cannot)
		}
	}
	if err != nil {
		return err
	}
	ctx, cancel := operationContext(r)
	defer cancel()
	a.backend.Logger.Info("group creation requested", "group", wanted.Group, "from", r.RemoteAddr)
	if err = a.backend.CreateGroup(ctx, wanted.Group); errors.Is(err, databases.ErrHasKeys) {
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
	ctx, cancel := operationContext(r)
	defer cancel()
	a.backend.Logger.Info("group removal requested", "group", id, "from", r.RemoteAddr)
	return writeDone(w, a.backend.Node.RemoveGroup(ctx, id))
}
