package access

import (
	"fmt"

	"github.com/connectraft/connect/internal/system/input"
)

// Role is a built-in role. On the client ports, each includes those before it. The admin port uses
// [Grant.HasBuiltIn].
type Role uint8

const (
	None   Role = iota // nothing: the client is not authenticated
	Backup             // take backups and read the status, without access to the client ports
	Read               // see the state of the service and of the cluster
	Tenant             // read and change the state of the service, without access to the admin port
	Write              // both Read and Tenant
	Admin              // change the cluster
)

var roleNames = [...]string{"none", "backup", "read", "tenant", "write", "admin"}

func (r Role) String() string { return roleNames[r] }

// ParseRole returns the role of a name that a user can have.
func ParseRole(name string) (Role, bool) {
	for r := Backup; r <= Admin; r++ {
		if name == r.String() {
			return r, true
		}
	}
	return None, false
}

// parseListedRole returns the built-in role that a name in a list of roles stands for, or None.
// There, "backup" is a custom role, because services have used that name before it was built in.
func parseListedRole(name string) Role {
	if r, _ := ParseRole(name); r != Backup {
		return r
	}
	return None
}

// CheckCustomRoles returns an error unless a user can have these roles in addition to a built-in one.
func CheckCustomRoles(roles []string) error {
	if len(roles) > input.RolesMax {
		return fmt.Errorf("%d roles: want %s", len(roles), wantRoles)
	}
	for _, role := range roles {
		if parseListedRole(role) != None || !input.IsRole(role) {
			return fmt.Errorf("role %.80q: want %s", role, wantRoles)
		}
	}
	return nil
}
